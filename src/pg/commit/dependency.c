/*
 * dependency.c
 *		What a commit rests on (dependency.h).
 *
 * The numbers grow under the state lock, in the hold that makes the entry visible or in an earlier one; who has seen a
 * message has held that lock since, and reads them without it.
 */
#include "pg/commit/dependency.h"

#include "access/xlog.h"

#include "pg/commit/flush.h"

void
qlog_dependency_visible_joint(uint64 lsn)
{
	if (lsn > pg_atomic_read_u64(&qlog_shared->visible_lsn))
		pg_atomic_write_u64(&qlog_shared->visible_lsn, lsn);
}

void
qlog_dependency_visible_loose(uint64 seq)
{
	if (seq > pg_atomic_read_u64(&qlog_shared->visible_loose))
		pg_atomic_write_u64(&qlog_shared->visible_loose, seq);
}

bool
qlog_dependency_wal_pending(void)
{
	return pg_atomic_read_u64(&qlog_shared->visible_lsn) > GetFlushRecPtr(NULL);
}

void
qlog_dependency_flush_log(void)
{
	uint64		seq = pg_atomic_read_u64(&qlog_shared->visible_loose);

	if (seq > qc_ring_durable(qlog_ring))
		qlog_flush(seq);
}

void
qlog_dependency_flush_wal(void)
{
	if (qlog_dependency_wal_pending())
		XLogFlush(pg_atomic_read_u64(&qlog_shared->visible_lsn));
}

void
qlog_dependency_flush(void)
{
	qlog_dependency_flush_log();
	qlog_dependency_flush_wal();
}
