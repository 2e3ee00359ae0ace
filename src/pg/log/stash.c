/*
 * stash.c
 *		Redo's side of the stash (core/dir/stash_segments.h).
 */
#include "pg/log/stash.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogrecovery.h"
#include "common/file_perm.h"
#include "storage/fd.h"

#include "pg/base/fault.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/files/disk.h"
#include "pg/files/io.h"
#include "pg/shared/shmem.h"
#include "pg/files/witness.h"

#include "core/dir/following.h"
#include "core/dir/stash_segments.h"

#define WARN_BYTES (UINT64CONST(256) << 20) /* a stash of this size is worth a warning */
#define LOW_SEGMENTS 8			/* and so is room for fewer segments than these */

static QcStashWriter writer;
static QcWitness stashed;		/* the highest seq of the newest epoch in this redo */
static uint64 stashed_directory;	/* short records do not name it */

/* Raise FATAL unless an operation on the stash has succeeded. */
static void
stash_check(QcStatus status, const QcError *err)
{
	if (status == QC_OK)
		return;
	errno = err->sys_errno;
	ereport(FATAL,
			(errcode(qlog_sqlstate(status)),
			 errmsg("%s \"%s/%s\": %m", err->text, qlog_directory(), err->file),
			 errdetail("This WAL record may be the only copy of committed messages."),
			 status == QC_NOSPACE ? errhint("Make room on the file system that holds qlog.data_directory and start the server again.") :
			 errhint("Make the directory qlog.data_directory writable and start the server again.")));
}

/*
 * The postmaster has no virtual file descriptors, so it only creates an empty file. The mark must be
 * durable before redo, because the signal file may be gone by the time that qlog starts.
 */
void
qlog_stash_mark_standby(void)
{
	char		path[MAXPGPATH];
	int			fd;

	if (access(STANDBY_SIGNAL_FILE, F_OK) != 0 && access(RECOVERY_SIGNAL_FILE, F_OK) != 0)
		return;
	snprintf(path, sizeof(path), "%s/" QC_FOLLOWING_PATH, qlog_directory());
	fd = BasicOpenFile(path, O_WRONLY | O_CREAT | O_EXCL | PG_BINARY);
	if (fd < 0 && errno != EEXIST && errno != ENOENT)
		ereport(FATAL, (errcode_for_file_access(), errmsg("could not create file \"%s\": %m", path)));
	if (fd < 0)
		return;
	close(fd);
	get_parent_directory(path);
	fsync_fname(path, true);
}

void
qlog_stash_begin(void)
{
	QcError		damage;
	QcError		err;

	/* The records must be kept, even if that takes the reserve. */
	(void) qlog_disk_entitle(true);
	writer = (QcStashWriter) {.io = qlog_io(), .segment_size = QC_STASH_SEGMENT_SIZE};
	while (writer.salt == 0)
		if (!pg_strong_random(&writer.salt, sizeof(writer.salt)))
			ereport(FATAL, (errcode(ERRCODE_INTERNAL_ERROR), errmsg("could not generate a random number")));
	stash_check(qc_stash_rewind(writer.io, GetXLogReplayRecPtr(NULL), &damage, &err), &err);
	if (damage.code != QC_OK)
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("qlog: file \"%s/%s\" is damaged at byte " UINT64_FORMAT, qlog_directory(), damage.file, (uint64) damage.position),
				 errdetail("The damaged bytes are kept, and redo goes on."),
				 errhint("Queues will refuse to open: rebuild this server from a base backup, or set \"qlog.allow_gap\" to continue without the missing work.")));
}

/*
 * Before a new segment, warn if the stash has doubled again or its disk is nearly full. A missing
 * directory is made, so that the server starts; qlog will refuse its own start but keep the stash.
 */
static void
stash_before_segment(void)
{
	char		path[MAXPGPATH];
	struct statvfs disk;
	static uint64 warn_at = WARN_BYTES;
	uint64_t	bytes;
	QcError		err;

	snprintf(path, sizeof(path), "%s/" QC_STASH_DIRECTORY, qlog_directory());
	(void) pg_mkdir_p(path, pg_dir_create_mode);
	qlog_stash_mark_standby();
	if (!InArchiveRecovery)
		return;
	(void) qc_stash_bytes(writer.io, &bytes, &err);
	if (bytes >= warn_at)
		ereport(WARNING,
				(errmsg("qlog: %u MB of queue work from the WAL wait in \"%s\"", (uint32) (bytes >> 20), path),
				 errdetail("Queues open after a promotion only when all of this work is applied."),
				 EnableHotStandby ? errhint("The view qlog_stat_follower shows why the follower is behind.") :
				 errhint("Turn \"hot_standby\" on, so that the work is applied during recovery.")));
	if (bytes >= warn_at || bytes < WARN_BYTES)
		warn_at = bytes < WARN_BYTES ? WARN_BYTES : 2 * bytes;
	if (statvfs(path, &disk) == 0 && (uint64) disk.f_bavail * disk.f_frsize < LOW_SEGMENTS * writer.segment_size)
		ereport(WARNING,
				(errcode(ERRCODE_DISK_FULL),
				 errmsg("qlog: the file system of \"%s\" is nearly full", path),
				 errdetail("Recovery will stop if queue work from the WAL cannot be written there.")));
}

/* Fail as qlog.debug_fault asks. A simulated full disk yields to the reserve, as a real one does. */
static void
stash_inject_fault(uint64 bytes)
{
	QcError		err;
	int			rc;

	while ((rc = qlog_fault_need(QLOG_FAULT_STASH, bytes)) != 0)
		if (!qlog_disk_is_full(rc) || !qlog_disk_give(qlog_disk_device(qlog_directory())))
			stash_check(qc_error_sys(&err, rc, QC_STASH_DIRECTORY "/stash", "could not write file"), &err);
}

void
qlog_stash_append(const QcStashRecord *record)
{
	QcWalEntry	wal;
	QcError		err;

	if (writer.size == 0 || writer.size >= writer.segment_size)
		stash_before_segment();
	stash_inject_fault(QC_STASH_HEAD_SIZE + record->body_len);
	stash_check(qc_stash_append(&writer, record, &err), &err);

	/*
	 * On a standby, a record of local queues must not replace the witness of replicated ones: it
	 * would pass for proof that they are there.
	 */
	if (qc_wal_decode(record->kind, record->body, record->body_len, &wal, NULL) == QC_OK &&
		(wal.replicated || !ArchiveRecoveryRequested) &&
		(record->kind == QC_WAL_EPOCH || wal.seq > stashed.seq))
	{
		stashed = (QcWitness) {wal.epoch, wal.seq, record->end_lsn, record->timeline};
		if (wal.directory != 0)
			stashed_directory = wal.directory;
		if (wal.replicated)
			pg_atomic_write_u64(&qlog_shared->follower.received_seq, wal.seq);
	}

	/* Once follower_begin_round has seen this position, the follower must find the record. */
	pg_write_barrier();
	pg_atomic_write_u64(&qlog_shared->follower.received_lsn, record->end_lsn);
}

void
qlog_stash_sync(void)
{
	QcError		err;

	stash_check(qc_stash_sync(&writer, &err), &err);
}

/*
 * The new witness replaces one that may be needed, and counts only if later redos come as far. So the
 * minimum recovery point is raised first. A redo without records of ours leaves the old witness.
 */
void
qlog_stash_secure(void)
{
	qlog_stash_sync();
	if (stashed.seq == 0)
		return;
	XLogFlush(stashed.lsn);
	qlog_witness_stashed(stashed_directory, &stashed);
}

void
qlog_stash_end(void)
{
	QcError		err;

	stash_check(qc_stash_close(&writer, &err), &err);
	if (stashed.seq != 0)
		qlog_witness_stashed(stashed_directory, &stashed);
}
