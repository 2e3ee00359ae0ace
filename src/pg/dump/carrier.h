/*
 * carrier.h
 *		The tables that stand for the messages in a dump, and their TRUNCATE.
 *
 * qlog has one such table, and pgmq has another for its queues, so that a dump of its schema has them. As with any
 * table, TRUNCATE removes what the table stands for, and makes room for a restore.
 */
#ifndef QLOG_DUMP_CARRIER_H
#define QLOG_DUMP_CARRIER_H

#include "postgres.h"

#include "commands/trigger.h"
#include "fmgr.h"

/* Return the data of a trigger. Raises 39P01 unless it has fired for this operation and level on such a table. */
extern const TriggerData *qlog_carrier_trigger(FunctionCallInfo fcinfo, TriggerEvent event);

/* Has this transaction truncated pgmq's table, or else qlog's? The messages stay in their queues until it commits. */
extern bool qlog_carrier_is_truncated(bool of_pgmq);

#endif							/* QLOG_DUMP_CARRIER_H */
