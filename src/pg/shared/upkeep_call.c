/*
 * upkeep_call.c
 *		Telling a database's process that job_upkeep may have something to do.
 */
#include "pg/shared/upkeep_call.h"

#include "miscadmin.h"

#include "pg/shared/registry.h"

/* One upkeep serves all events of this time. Without an open flow, no follow-up is waiting for it. */
#define DELAY_WITH_FLOWS (USECS_PER_SEC / 10)
#define DELAY_WITHOUT_FLOWS USECS_PER_SEC

bool		qlog_upkeep_uses_jobs = false;

/* Return when the event makes upkeep due, or DT_NOEND if it changes nothing. The caller holds the state lock. */
static TimestampTz
upkeep_call_time(const QlogPool *pool, QlogUpkeepEvent event)
{
	TimestampTz at;

	if (pool == NULL || pool->upkeep_watch < (int) event)
		return DT_NOEND;
	at = GetCurrentTimestamp() + (pool->upkeep_watch >= QLOG_UPKEEP_MESSAGES ? DELAY_WITH_FLOWS : DELAY_WITHOUT_FLOWS);
	return at < pool->upkeep_at ? at : DT_NOEND;
}

void
qlog_upkeep_call(Oid database, QlogUpkeepEvent event)
{
	QlogPool   *pool;
	TimestampTz at;

	if (!qlog_pool_may_exist(database, InvalidOid))
		return;
	qlog_lock_state_shared();
	at = upkeep_call_time(qlog_pool_find(database, InvalidOid), event);
	qlog_unlock_state();
	if (at == DT_NOEND)
		return;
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
 * Return when this database's upkeep is due, and mark it as running if that is not after `now`.
 * After an upkeep whose process has died, the time is 0, which is long past.
 */
TimestampTz
qlog_upkeep_begin(TimestampTz now)
{
	QlogPool   *pool;
	TimestampTz due;

	qlog_lock_state();
	pool = qlog_pool_find(MyDatabaseId, InvalidOid);

	/* An upkeep that is still running has lost its process. */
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
 * End this database's upkeep. The next one is due at `next`, or earlier if an event has come
 * meanwhile, and that time is returned. Events up to `watch` can bring it forward.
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
