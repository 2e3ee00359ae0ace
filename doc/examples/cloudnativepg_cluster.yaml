# A cluster of CloudNativePG that mounts qlog from a separate image. This needs PostgreSQL 18, CloudNativePG 1.27, and
# Kubernetes with the feature ImageVolume. The manifest has never been run by the operator. Build the image like this:
#
#   make extension-image    # or with ENGINE=docker, or another BASE=...
#   podman push qlog-extension registry.example.com/qlog-extension:4.0.0-18
#
# It is built for the newest PostgreSQL 18 on Debian 13. The cluster's image needs the same major version, Debian release
# and architecture, and at least that minor version. The image has neither qlog's programs nor the extension pgmq.
#
# In an existing cluster, first add the image, and preload qlog only when all pods have it. Then create the extensions.
# Count qlog's shared memory in the pod's memory limit. A replica cluster needs the same image and settings.
# CloudNativePG turns ALTER SYSTEM off, so put settings into postgresql.parameters. qlog_move needs enableAlterSystem.
# Connected workers delay each restart by smartShutdownTimeout (180 s), so lower that setting.
#
# Metrics: put doc/monitoring/cloudnativepg.yml into a ConfigMap, and name it in monitoring.customQueriesConfigMap.
# The alerts expect no prefix, so drop it in your PodMonitor:
#
#   metricRelabelings:
#     - {sourceLabels: [__name__], regex: 'cnpg_(qlog_.+)', targetLabel: __name__}
#
# Major upgrades: the operator runs pg_upgrade --link, so change the reference together with imageName. The upgrade's job
# needs both builds at once. According to https://github.com/cloudnative-pg/cloudnative-pg/pull/10366, that takes an operator
# with that change, and PostgreSQL 19 or later as the target. No such upgrade has been run. Otherwise build qlog into the
# server's image for both versions, or import the database into a new cluster.
#
# Imports: an import restores a dump, so call qlog_finish_move() afterwards. The application's role then owns the extensions.
# Run the commands in the row "owners" of qlog_check_setup(), or a later major upgrade fails. job_upkeep acts as that role,
# which therefore needs all privileges on each queue that has outcomes, flows or long jobs.
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: shop
spec:
  instances: 3
  imageName: ghcr.io/cloudnative-pg/postgresql:18-minimal-trixie
  storage:
    size: 20Gi
  postgresql:
    shared_preload_libraries: [qlog]
    extensions:
      - name: qlog
        image:
          reference: registry.example.com/qlog-extension:4.0.0-18
        ld_library_path: [system]  # for LMDB
