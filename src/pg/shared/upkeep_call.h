/*
 * upkeep_call.h
 *		Telling a database's process that job_upkeep may have something to do.
 *
 * The process says which events it watches for, so a database without open flows is not disturbed by its
 * acks. Nothing is stored, so after a start the sessions must announce again that their database has qlog_jobs.
 * No function raises, and the caller holds no lock.
 */
#ifndef QLOG_SHARED_UPKEEP_CALL_H
#define QLOG_SHARED_UPKEEP_CALL_H

#include "postgres.h"

#include "datatype/timestamp.h"

/* Kinds of events. To watch for one kind is to watch for those above it too. */
typedef enum QlogUpkeepEvent
{
	QLOG_UPKEEP_ROWS,			/* a transaction may have changed the tables of qlog_jobs */
	QLOG_UPKEEP_QUEUES,			/* a queue was created, altered or dropped */
	QLOG_UPKEEP_MESSAGES,		/* a message was answered or deleted, or has died */
	QLOG_UPKEEP_RUNNING,		/* no event: upkeep has begun and not ended */
	QLOG_UPKEEP_NO_EVENT
} QlogUpkeepEvent;

/* Has the current transaction called a C function of qlog_jobs? */
extern bool qlog_upkeep_uses_jobs;

/* This session has seen qlog_jobs. Start the upkeep of its database, unless that is known already. */
extern void qlog_upkeep_announce(void);

/* Make the upkeep of a database due soon, if it watches for the event. QLOG_UPKEEP_ROWS also announces qlog_jobs. */
extern void qlog_upkeep_call(Oid database, QlogUpkeepEvent event);

/* In the database's process: return when upkeep is due. If that is not after `now`, the upkeep has begun. */
extern TimestampTz qlog_upkeep_begin(TimestampTz now);

/*
 * End it, and plan the next. Returns `next`, or an earlier time if an event has come meanwhile.
 * To watch only for QLOG_UPKEEP_ROWS is to say that the database has no qlog_jobs.
 */
extern TimestampTz qlog_upkeep_end(TimestampTz next, QlogUpkeepEvent watch);

/* End it after an error, and plan another try. */
extern TimestampTz qlog_upkeep_fail(TimestampTz next);

/* End it undone, because the database is read-only, and plan another look. That is a failure only if flows wait for it. */
extern TimestampTz qlog_upkeep_skip(TimestampTz next, bool has_flows);

/*
 * Give up the upkeep of a database that takes no connections. If it takes one again, that session announces qlog_jobs. The
 * caller holds the state lock exclusively.
 */
extern void qlog_upkeep_give_up(Oid database);

#endif							/* QLOG_SHARED_UPKEEP_CALL_H */
