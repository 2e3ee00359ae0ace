#!/bin/sh
# mount_log.sh LOG DEVICE: moves a shared log, such as $PGDATA/qlog/qlog/q1, to a device with an empty ext4 file system.
# Run it as root, with the absolute path, while the server is stopped. qlog_queues.directory says which log a queue uses.
#
# Standbys need no mounts. pg_upgrade copies the logs into ordinary directories, so move them again afterwards.
#
# After a device has failed, stop the server, check the file system, mount it and start again. qlog recovers as it does after
# a power failure. If the device is lost for good, fail over or restore a backup. To go on without the messages of that log
# instead, give the server's user an empty directory in its place, and follow
# doc/operations/troubleshooting.md#every-queue-is-damaged.
#
# If two devices change places, qlog refuses to start with 55000, and changes no log. Correct the mounts. If the right
# device is lost, unmount the wrong one, so that the log counts as missing. qlog cannot detect these mistakes:
#   - the same log of a standby, of a backup or of an older snapshot of the device, which a start may accept or truncate;
#   - a log that has never held a record, in whose place the missing messages are reported as damaged;
#   - a file whose header is damaged, or a single file that was copied in among the older files of a log.
set -e
log=${1:?name the log}
device=${2:?name the device}

# Names such as /dev/sdb1 can change at a boot.
uuid=$(blkid -s UUID -o value "$device")
new=$(mktemp -d)
mount UUID="$uuid" "$new"

# pg_basebackup cannot read this directory. If fsck creates it again, qlog_health reports backups_fail until you remove it.
rmdir "$new/lost+found"
chown --reference="$log" "$new"
chmod --reference="$log" "$new"

# No file may stay in the underlying directory, where the mount would hide it.
mv "$log"/* "$new"
umount "$new"
echo "UUID=$uuid $log ext4 defaults 0 2" >>/etc/fstab
mount "$log"
