/*
 * upkeep_call.c
 *		Telling a database's process that job_upkeep may have something to do.
 */
#include "pg/shared/upkeep_call.h"

#include "miscadmin.h"

#include "pg/shared/board.h"

/* One upkeep serves all events of this time. Without an open flow, no follow-up is waiting for it. */
#define DELAY_WITH_FLOWS (USECS_PER_SEC / 10)
#define DELAY_WITHOUT_FLOWS USECS_PER_SEC

bool		qlog_upkeep_uses_jobs = false;

/* Return when the event makes upkeep due, or DT_NOEND if it changes nothing. The caller holds the state lock. */
static TimestampTz
upkeep_call_time(const QlogCrew *crew, QlogUpkeepEvent event)
{
	TimestampTz at;

	if (crew == NULL || crew->upkeep_watch < (int) event)
		return DT_NOEND;
	at = GetCurrentTimestamp() + (crew->upkeep_watch >= QLOG_UPKEEP_MESSAGES ? DELAY_WITH_FLOWS : DELAY_WITHOUT_FLOWS);
	return at < crew->upkeep_at ? at : DT_NOEND;
}

void
qlog_upkeep_call(Oid database, QlogUpkeepEvent event)
{
	QlogCrew   *crew;
	TimestampTz at;

	if (!qlog_crew_may_exist(database, InvalidOid))
		return;
	qlog_lock_state_shared();
	at = upkeep_call_time(qlog_crew_find(database, InvalidOid), event);
	qlog_unlock_state();
	if (at == DT_NOEND)
		return;
	qlog_lock_state();
	crew = qlog_crew_find(database, InvalidOid);
	if (crew != NULL)
	{
		crew->upkeep_at = Min(crew->upkeep_at, at);
		qlog_database_due(crew, at);
	}
	qlog_unlock_state();
}

TimestampTz
qlog_upkeep_begin(TimestampTz now)
{
	QlogCrew   *crew;
	TimestampTz due;

	qlog_lock_state();
	crew = qlog_crew_find(MyDatabaseId, InvalidOid);

	/* An upkeep that is still running has lost its process. */
	due = crew->upkeep_watch == QLOG_UPKEEP_RUNNING ? 0 : crew->upkeep_at;
	if (due <= now)
	{
		crew->upkeep_at = DT_NOEND;
		crew->upkeep_watch = QLOG_UPKEEP_RUNNING;
	}
	qlog_unlock_state();
	return due;
}

TimestampTz
qlog_upkeep_end(TimestampTz next, QlogUpkeepEvent watch)
{
	QlogCrew   *crew;

	qlog_lock_state();
	crew = qlog_crew_find(MyDatabaseId, InvalidOid);
	next = crew->upkeep_at = Min(crew->upkeep_at, next);
	crew->upkeep_watch = watch;
	qlog_unlock_state();
	return next;
}
