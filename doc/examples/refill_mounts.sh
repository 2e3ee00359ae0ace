#!/usr/bin/env bash
# Restores a backup into a PGDATA whose logs are mount points, or rebuilds a standby there. A mount point cannot be removed,
# and pg_basebackup does not write into a directory that contains one. So the devices stay mounted, and each log lands on its own.
#
# Stop the server, and save what you may still need, such as configuration files and WAL that is not archived yet.
# Then run the first command and one of the other two, as the server's user and with PGDATA set:
#
#   refill_mounts.sh empty               DELETES THE OLD CLUSTER, on the devices too
#   refill_mounts.sh restore DIRECTORY   copies a base backup in
#   refill_mounts.sh standby CONNECTION  unpacks a new backup of that primary
#
# For a standby, the primary must keep the WAL of the whole backup, so set wal_keep_size high enough. If the cluster has
# tablespaces, take the backup into another directory instead, and restore that.
set -eo pipefail
: "${PGDATA:?}"

case "$1" in
  empty)
    find "$PGDATA/" -mindepth 1 \( ! -type d -o -empty ! -exec mountpoint -q {} \; \) -delete
    ;;
  restore)
    cp -a "${2:?name the backup}/." "$PGDATA"
    ;;
  standby)
    pg_basebackup -d "${2:?name the primary}" --write-recovery-conf --checkpoint=fast --wal-method=fetch --format=tar -D - |
      tar -xf - -C "$PGDATA"
    ;;
  *)
    echo "usage: $0 empty | restore DIRECTORY | standby CONNECTION" >&2
    exit 2
    ;;
esac
