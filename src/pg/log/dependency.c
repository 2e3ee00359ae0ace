/*
 * dependency.c
 *		Tracking commits that are visible but not yet durable.
 *
 * The numbers advance under the state lock, no later than in the hold that makes the entry
 * visible. A process that has seen a message has held that lock since, so it can read them without
 * the lock.
 */
#include "pg/log/dependency.h"

#include "access/xlog.h"

#include "pg/log/flush.h"

void
qlog_dependency_visible_joint(uint64 lsn)
{
	Assert(qlog_holds_state_exclusive());
	if (lsn > pg_atomic_read_u64(&qlog_shared->visible_lsn))
		pg_atomic_write_u64(&qlog_shared->visible_lsn, lsn);
}

void
qlog_dependency_visible_loose(uint64 seq)
{
	Assert(qlog_holds_state_exclusive());
	if (seq > pg_atomic_read_u64(&qlog_shared->visible_loose))
		pg_atomic_write_u64(&qlog_shared->visible_loose, seq);
}

void
qlog_dependency_visible_end(uint64 seq)
{
	Assert(qlog_holds_state_exclusive());
	if (seq > pg_atomic_read_u64(&qlog_shared->visible_end))
		pg_atomic_write_u64(&qlog_shared->visible_end, seq);
}

bool
qlog_dependency_wal_pending(void)
{
	return pg_atomic_read_u64(&qlog_shared->visible_lsn) > GetFlushRecPtr(NULL);
}

uint64
qlog_dependency_pending_end(bool answers)
{
	uint64		seq = pg_atomic_read_u64(&qlog_shared->visible_end);
	uint64		loose = answers ? pg_atomic_read_u64(&qlog_shared->visible_loose) : 0;

	seq = Max(seq, loose);
	return seq > qc_ring_durable(qlog_ring) ? seq : 0;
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
	Assert(!qlog_holds_state());
	if (qlog_dependency_wal_pending())
		XLogFlush(pg_atomic_read_u64(&qlog_shared->visible_lsn));
}

void
qlog_dependency_flush(void)
{
	qlog_dependency_flush_log();
	qlog_dependency_flush_wal();
}
