# Crunchy's operator restores without the cluster's configuration. Without qlog, recovery then fails for the whole server.
# Put these options into spec.backups.pgbackrest.restore or spec.dataSource.postgresCluster, and add each qlog.* setting of
# the original server. They stay in postgresql.auto.conf, so if the restored server replaces the original, remove them with
# ALTER SYSTEM RESET, and restart.
options:
  - --recovery-option=shared_preload_libraries=qlog
  - --recovery-option=qlog.max_handler_workers=0
