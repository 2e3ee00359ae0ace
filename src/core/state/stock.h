/*
 * stock.h
 *		Credits that are taken in advance for a busy partition, and handed out without the state lock.
 *
 * Each credit in a stock is an ordinary credit for a queue-only push of one record: three state
 * objects, room in the log, and pins on the queue and the partition. A push takes one with a compare-and-swap, and
 * so saves a hold of the lock. The stock is refilled in a hold that sequences such a push.
 *
 * Two rules keep stocks invisible to users:
 *
 * - A stock is open only while its queue would admit every push. Code that may end this condition
 *	 calls qc_stocks_close in the same hold. A push that took its credit earlier still commits, as
 *	 it would if it had taken the lock at that moment.
 *
 * - No call waits or fails because of unused credits. Code that lacks room, or needs a queue
 *	 without pins, calls qc_stocks_recall first.
 *
 * Stocks belong to no session and are never stored. Every function except qc_stock_take needs the
 * exclusive state lock. test/spin/stocks.pml is the model.
 */
#ifndef QC_STATE_STOCK_H
#define QC_STATE_STOCK_H

#include "core/state/state.h"

#define QC_STOCK_CREDITS	128 /* in a full stock */
#define QC_STOCK_RECORD_MAX 8192	/* bytes of the largest record that a stock covers */

/*
 * Take a credit for a record of `size` bytes. Returns the bytes of log that it covers, or 0 if the
 * partition has no such credit. On success, *refill says whether the caller should refill the stock.
 */
extern uint32_t qc_stock_take(QcState *st, uint64_t partition, uint32_t size, bool *refill);

/*
 * Open or top up the partition's stock, for records of at least `size` bytes. This adds fewer
 * credits, or none, if room is scarce or the queue must check each push.
 */
extern void qc_stock_refill(QcState *st, const QcPartition *partition, uint32_t size, uint64_t segment_size);

/* Let no further push take a credit of the queue. The credits stay until they are recalled. */
extern void qc_stocks_close(QcState *st, const QcQueue *queue);

/*
 * Return the unused credits of a queue, or of all queues if it is NULL. The result is true if there
 * were any. This must not be called while effects are applied, because sequencing expects the
 * credits of others to stay as they are.
 */
extern bool qc_stocks_recall(QcState *st, const QcQueue *queue);

/* The same for the stock of one partition, if it has one. */
extern void qc_stock_recall(QcState *st, uint64_t partition);

/* Do qc_mem_credit, and recall all stocks if that is necessary. The same restriction applies. */
extern bool qc_stocks_yield_credit(QcState *st, QcClass class, uint32_t n, QcUrgency urgency);

/* Does a transaction hold a credit for the queue? This recalls its stocks to find out. */
extern bool qc_queue_is_pinned(QcState *st, const QcQueue *queue);

/*
 * Add n pins to a queue, or remove pins if n is negative. With the last pin of the server go the
 * cursors that were set aside for plans older than a new group. Later plans count that group.
 */
extern void qc_queue_pin(QcState *st, QcQueue *queue, int32_t n);

#endif							/* QC_STATE_STOCK_H */
