/*
 * backup.c
 *		Keeping files unchanged while a base backup copies the data directory.
 *
 * A base backup first shows itself in its walsender's state, then waits for a PostgreSQL
 * checkpoint, and then copies. That checkpoint waits for every process whose delay flag was set at
 * the time of its redo pointer. So we set the flag first and check the walsenders second. Either
 * we see the backup, or its checkpoint sees our flag and waits until it is cleared.
 *
 * The same holds for sessions that call pg_backup_start(). PostgreSQL does not expose their
 * number, so we count them ourselves: from just before the call until the end of the transaction
 * that ends the backup, or the end of the session.
 */
#include "pg/shared/backup.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/fd.h"
#include "storage/ipc.h"

#include <unistd.h>

#include "pg/base/settings.h"
#include "pg/shared/root.h"
#include "pg/shared/shmem.h"

#include "core/dir/dir.h"

/* Is this session counted in QlogShared.backup_sessions? */
static bool counted = false;

bool
qlog_backup_runs(void)
{
	bool		found = pg_atomic_read_u32(&qlog_shared->backup_sessions) > 0;

	for (int i = 0; i < max_wal_senders && !found; i++)
	{
		WalSnd	   *sender = &WalSndCtl->walsnds[i];

		SpinLockAcquire(&sender->mutex);
		found = sender->pid != 0 && sender->state == WALSNDSTATE_BACKUP;
		SpinLockRelease(&sender->mutex);
	}
	return found;
}

static void
backup_uncount_session(void)
{
	if (counted)
		pg_atomic_fetch_sub_u32(&qlog_shared->backup_sessions, 1);
	counted = false;
}

static void
backup_uncount_at_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	backup_uncount_session();
}

void
qlog_backup_session(void)
{
	static bool registered = false;

	if (counted || qlog_shared == NULL)
		return;
	if (!registered)
		before_shmem_exit(backup_uncount_at_exit, 0);
	registered = true;
	pg_atomic_fetch_add_u32(&qlog_shared->backup_sessions, 1);
	counted = true;
}

void
qlog_backup_follow(void)
{
	if (unlikely(counted) && get_backup_status() == SESSION_BACKUP_NONE)
		backup_uncount_session();
}

/*
 * Set or clear this process's checkpoint delay flag. PostgreSQL heeds the flag only in a process
 * with a virtual transaction id, so a transaction stays open while it is set. Takes the state
 * lock.
 */
static void
backup_delay_checkpoints(bool set)
{
	if (set)
		StartTransactionCommand();
	qlog_lock_state();
	qlog_guard_flag(set);
	qlog_unlock_state();
	if (!set)
		CommitTransactionCommand();
}

bool
qlog_backup_keep_out(void)
{
	backup_delay_checkpoints(true);
	pg_memory_barrier();
	if (!qlog_backup_runs())
		return true;
	backup_delay_checkpoints(false);
	return false;
}

void
qlog_backup_let_in(void)
{
	backup_delay_checkpoints(false);
}

void
qlog_backup_restored(void)
{
	char		marker[MAXPGPATH];

	/* A base backup contains our directory only if it really lies inside PGDATA. */
	if (access(BACKUP_LABEL_FILE, F_OK) != 0 || !qlog_root_in_pgdata(qlog_directory()))
		return;
	snprintf(marker, sizeof(marker), "%s/" QC_MARKER_NAME, qlog_directory());
	if (access(marker, F_OK) == 0)
		(void) durable_unlink(marker, FATAL);
}
