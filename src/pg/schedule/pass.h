/*
 * pass.h
 *		What the ticks and the upkeep of a database's process have in common.
 */
#ifndef QLOG_SCHEDULE_PASS_H
#define QLOG_SCHEDULE_PASS_H

#include "postgres.h"

#include "datatype/timestamp.h"

/*
 * Call a function in a transaction of its own, with a snapshot. Returns NULL if it has committed. Otherwise
 * the error is logged, and its text is returned in the current memory context.
 */
extern char *qlog_pass_transaction(void (*work) (void *), void *context);

/*
 * Return when to look at something that is due at this time. If that has passed and it is still there, something holds
 * it up. The pause then grows with its age, from a second to a minute.
 */
extern TimestampTz qlog_pass_retry_at(TimestampTz due, TimestampTz now);

#endif							/* QLOG_SCHEDULE_PASS_H */
