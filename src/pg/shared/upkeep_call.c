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

/* Has the scheduler not connected yet? It may then be about to give up a database that was closed a moment ago. */
static bool
upkeep_is_connecting(QlogPool *pool)
{
	return !dlist_is_empty(&pool->processes) && dlist_head_element(QlogSlot, of_pool, &pool->processes)->state == QLOG_SLOT_STARTING;
}

/* Does the registry know that this session's database has qlog_jobs? Takes the state lock. */
static bool
upkeep_is_announced(void)
{
	QlogPool   *pool;
	bool		has_jobs;

	qlog_lock_state_shared();
	pool = qlog_pool_find(MyDatabaseId, InvalidOid);
	has_jobs = pool != NULL && pool->has_jobs && !upkeep_is_connecting(pool);
	qlog_unlock_state();
	return has_jobs;
}

void
qlog_upkeep_announce(void)
{
	TimestampTz now;
	QlogPool   *pool;

	if (IsBinaryUpgrade || upkeep_is_announced())
		return;
	now = GetCurrentTimestamp();
	qlog_lock_state();
	qlog_database_changed(MyDatabaseId);

	/* If the registry is full, the next session or the next row of qlog_jobs tries again. */
	pool = qlog_pool_find(MyDatabaseId, InvalidOid);
	if (pool != NULL)
	{
		pool->has_jobs = true;
		pool->upkeep_at = Min(pool->upkeep_at, now);
	}
	qlog_unlock_state();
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
	bool		is_news;

	/* Most events change nothing. Find that out without a lock, or else with the shared lock. */
	if (event != QLOG_UPKEEP_ROWS && !qlog_pool_may_exist(database, InvalidOid))
		return;
	qlog_lock_state_shared();
	pool = qlog_pool_find(database, InvalidOid);
	at = upkeep_call_time(pool, event);
	is_news = event == QLOG_UPKEEP_ROWS && (pool == NULL || !pool->has_jobs);
	qlog_unlock_state();

	/*
	 * This transaction may have installed qlog_jobs, so that the scheduler could not find it
	 * before.
	 */
	if (is_news)
		qlog_upkeep_announce();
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
static TimestampTz
upkeep_end(TimestampTz next, QlogUpkeepEvent watch, bool has_failed, bool is_read_only)
{
	TimestampTz now = GetCurrentTimestamp();
	QlogPool   *pool;

	qlog_lock_state();
	pool = qlog_pool_find(MyDatabaseId, InvalidOid);
	next = pool->upkeep_at = Min(pool->upkeep_at, next);
	pool->upkeep_watch = watch;
	pool->upkeep_is_read_only = is_read_only;

	/* An event during a run that has not found qlog_jobs may be the commit of its installation. */
	pool->has_jobs = watch != QLOG_UPKEEP_ROWS || next != DT_NOEND;
	if (!has_failed)
		pool->upkeep_fails_since = 0;
	else if (pool->upkeep_fails_since == 0)
		pool->upkeep_fails_since = now;
	qlog_unlock_state();
	return next;
}

TimestampTz
qlog_upkeep_end(TimestampTz next, QlogUpkeepEvent watch)
{
	return upkeep_end(next, watch, false, false);
}

TimestampTz
qlog_upkeep_fail(TimestampTz next)
{
	return upkeep_end(next, QLOG_UPKEEP_QUEUES, true, false);
}

TimestampTz
qlog_upkeep_skip(TimestampTz next, bool has_flows)
{
	return upkeep_end(next, QLOG_UPKEEP_QUEUES, has_flows, true);
}

void
qlog_upkeep_give_up(Oid database)
{
	QlogPool   *pool = qlog_pool_find(database, InvalidOid);

	if (pool != NULL)
		pool->has_jobs = false;
}
