/*
 * upkeep_call.c
 *		Telling a database's process that job_upkeep may have something to do.
 *
 * "Upkeep" is a run of job_upkeep, which maintains the tables of the extension qlog_jobs. The
 * database's scheduler process runs it. After each run it says which kinds of events it wants to
 * hear of (upkeep_watch), and such an event brings the next run forward (upkeep_at).
 */
#include "pg/shared/upkeep_call.h"

#include "miscadmin.h"

#include "pg/shared/registry.h"

/* One upkeep serves all events of this time. Without an open flow, no follow-up is waiting for it. */
#define DELAY_WITH_FLOWS (USECS_PER_SEC / 10)
#define DELAY_WITHOUT_FLOWS USECS_PER_SEC

bool		qlog_upkeep_uses_jobs = false;

/*
 * Return the time to which an event brings the database's upkeep forward. Returns DT_NOEND if the
 * scheduler does not watch for the event, or if upkeep is due by then anyway. `pool` is the
 * scheduler's pool, or NULL. The caller holds the state lock.
 */
static TimestampTz
upkeep_call_time(const QlogPool *pool, QlogUpkeepEvent event)
{
	bool		watches_messages;
	TimestampTz at;

	/* To watch for one kind of event is to watch for all kinds with lower numbers too. */
	if (pool == NULL || pool->upkeep_watch < (int) event)
		return DT_NOEND;

	/* The delay lets one run serve many events. It is short if jobs may be waiting for the run. */
	watches_messages = pool->upkeep_watch >= QLOG_UPKEEP_MESSAGES;
	at = GetCurrentTimestamp() + (watches_messages ? DELAY_WITH_FLOWS : DELAY_WITHOUT_FLOWS);
	return at < pool->upkeep_at ? at : DT_NOEND;
}

/*
 * Report an event in a database, and make its upkeep due soon if the scheduler watches for the
 * event.
 */
void
qlog_upkeep_call(Oid database, QlogUpkeepEvent event)
{
	QlogPool   *pool;
	TimestampTz at;

	/* Most events change nothing. Find that out without a lock, or else with the shared lock. */
	if (!qlog_pool_may_exist(database, InvalidOid))
		return;
	qlog_lock_state_shared();
	at = upkeep_call_time(qlog_pool_find(database, InvalidOid), event);
	qlog_unlock_state();
	if (at == DT_NOEND)
		return;

	/* Look the pool up again, because it may have gone while the lock was released. */
	qlog_lock_state();
	pool = qlog_pool_find(database, InvalidOid);
	if (pool != NULL)
	{
		pool->upkeep_at = Min(pool->upkeep_at, at);
		qlog_database_due(pool, at);
	}
	qlog_unlock_state();
}

/*
 * In the scheduler, return the time at which this database's upkeep is due. If that is not after
 * `now`, the upkeep is marked as running, and the caller must run it and then call
 * qlog_upkeep_end.
 */
TimestampTz
qlog_upkeep_begin(TimestampTz now)
{
	QlogPool   *pool;
	TimestampTz due;

	qlog_lock_state();
	pool = qlog_pool_find(MyDatabaseId, InvalidOid);

	/* If an upkeep is still marked as running, its process has died. Repeat it at once (time 0). */
	due = pool->upkeep_watch == QLOG_UPKEEP_RUNNING ? 0 : pool->upkeep_at;
	if (due <= now)
	{
		pool->upkeep_at = DT_NOEND;
		pool->upkeep_watch = QLOG_UPKEEP_RUNNING;
	}
	qlog_unlock_state();
	return due;
}

/*
 * In the scheduler, end this database's upkeep, and plan the next one for `next`. Returns that
 * time, or an earlier one if an event has come during the run. From now on, only events of the
 * kind `watch` and of lower kinds bring the next run forward.
 */
TimestampTz
qlog_upkeep_end(TimestampTz next, QlogUpkeepEvent watch)
{
	QlogPool   *pool;

	qlog_lock_state();
	pool = qlog_pool_find(MyDatabaseId, InvalidOid);
	next = pool->upkeep_at = Min(pool->upkeep_at, next);
	pool->upkeep_watch = watch;
	qlog_unlock_state();
	return next;
}
