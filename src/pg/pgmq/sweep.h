/*
 * sweep.h
 *		A short cut for a scan through a long run of undelivered messages.
 *
 * A row of a scan costs several times as much as decoding its message. Undelivered messages all stand alike, so a caller
 * that needs only their content can go through their records directly. The scan then goes on behind them.
 */
#ifndef QLOG_PGMQ_SWEEP_H
#define QLOG_PGMQ_SWEEP_H

#include "pg/pgmq/record.h"

/* Deal with a message, without reading another. Returns false to leave it to the scan. */
typedef bool (*PgmqVisit) (void *context, const QcMessage *message, int64 created_at);

/* The caller sets the first three fields, and the others to 0. */
typedef struct PgmqSweep
{
	const PgmqQueue *queue;
	PgmqVisit	visit;
	void	   *context;
	uint64		partition;		/* of the last row */
	uint32		rows;			/* in it, since the last try */
	uint32		patience;		/* further rows before the next try, after tries that did not pay */
} PgmqSweep;

/*
 * Call this when done with a row, which is invalid afterwards. It may visit the messages behind the row. They may have
 * expired, be for another group, be unseen by the scan's snapshot, or have a request of this transaction.
 */
extern void qlog_pgmq_sweep(PgmqSweep *sweep, QlogBacklog *scan, const QlogBacklogRow *row);

#endif							/* QLOG_PGMQ_SWEEP_H */
