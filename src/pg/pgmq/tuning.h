/*
 * tuning.h
 *		Accepting storage parameters for the table of a queue.
 *
 * Libraries and their migrations set fillfactor and the parameters of autovacuum on each queue. PostgreSQL refuses
 * these for a foreign table. A queue needs none, so such a statement does nothing. Conversely, PostgreSQL accepts
 * constraints on a foreign table, but does not enforce them. So these are refused.
 */
#ifndef QLOG_PGMQ_TUNING_H
#define QLOG_PGMQ_TUNING_H

/* Install the ProcessUtility_hook. */
extern void qlog_pgmq_tuning_init(void);

#endif							/* QLOG_PGMQ_TUNING_H */
