/*
 * stock.c
 *		Filling, closing and recalling stocks of credits (see stock.h).
 *
 * One atomic word holds everything that a taker must know. So a compare-and-swap that succeeds is
 * right even if the stock was recalled and refilled since the word was read.
 */
#include "core/state/stock.h"

#include <assert.h>
#include <stdatomic.h>

#include "core/state/index.h"
#include "core/state/log.h"

/* The fields of QcStock.word, from the lowest bit: count, size, open, partition id. */
#define COUNT_MASK		0xff
#define SIZE_UNIT		0x100	/* a size is a multiple of this, so it needs no shift */
#define SIZE_MASK		0x7f00
#define OPEN			UINT64_C(0x8000)
#define PARTITION_SHIFT 16

#define STALE_ENTRIES	16384	/* without a refill, after which another partition gets the place */
#define LOG_SHARE		4		/* a refill takes at most a quarter of the room in the active file */
#define STATE_PER_CREDIT 4096	/* these bytes of budget keep all stocks below 1/32 of the state */
#define INDEX_PER_CREDIT 384	/* ... and below 1/8 of the index */

_Static_assert(QC_STOCK_CREDITS <= COUNT_MASK && QC_STOCK_RECORD_MAX <= SIZE_MASK, "the fields of a stock");
_Static_assert(sizeof(QcStock) == QC_CACHE_LINE && offsetof(QcState, stocks) % QC_CACHE_LINE == 0, "a line each");

/* Is the stock open for this partition and for records of this size? It may be empty. */
static bool
stock_suits(uint64_t word, uint64_t partition, uint32_t size)
{
	return word >> PARTITION_SHIFT == partition && (word & OPEN) != 0 && (word & SIZE_MASK) >= size;
}

uint32_t
qc_stock_take(QcState *st, uint64_t partition, uint32_t size, bool *refill)
{
	QcStock    *stock = &st->stocks[partition % QC_STOCKS];
	uint64_t	word = atomic_load(&stock->word);

	do
	{
		if (!stock_suits(word, partition, size) || (word & COUNT_MASK) == 0)
			return 0;
	} while (!atomic_compare_exchange_strong(&stock->word, &word, word - 1));

	/* The second half serves the pushes that arrive before the caller has the lock. */
	*refill = (word & COUNT_MASK) == QC_STOCK_CREDITS / 2 || (word & COUNT_MASK) == 1;
	return (uint32_t) (word & SIZE_MASK);
}

void
qc_queue_pin(QcState *st, QcQueue *queue, int32_t n)
{
	qc_assert_exclusive(st);
	assert(n >= 0 || queue->pins >= (uint32_t) -n);
	queue->pins += (uint32_t) n;
	st->npins += (uint32_t) n;
	if (st->npins > 0 || st->credited_cursors == 0)
		return;
	qc_mem_uncredit(&st->mem, QC_CLASS_CURSOR, st->credited_cursors);
	st->credited_cursors = 0;
}

/* Close a stock and return its credits. The result is false if it had none. */
static bool
stock_empty(QcState *st, QcStock *stock)
{
	uint64_t	word = atomic_exchange(&stock->word, 0);
	uint32_t	n = (uint32_t) (word & COUNT_MASK);
	uint32_t	bytes = n * (uint32_t) (word & SIZE_MASK);
	QcQueue    *queue = QC_AT(st, QcQueue, stock->queue);

	qc_assert_exclusive(st);
	stock->queue = 0;
	if (n == 0)
		return false;
	assert(queue->stocked_bytes >= bytes);
	qc_mem_uncredit(&st->mem, QC_CLASS_INDEX, n);
	qc_mem_uncredit(&st->mem, QC_CLASS_PENDING, n);
	qc_mem_uncredit(&st->mem, QC_CLASS_UNSETTLED, n);
	qc_log_uncredit(st, QC_AT(st, QcLog, queue->log), bytes);
	queue->stocked_bytes -= bytes;
	qc_queue_pin(st, queue, -(int32_t) n);
	qc_partition_by_id(st, word >> PARTITION_SHIFT)->pins -= n;
	return true;
}

void
qc_stocks_close(QcState *st, const QcQueue *queue)
{
	qc_assert_exclusive(st);
	for (int i = 0; i < QC_STOCKS && queue->stocked_bytes > 0; i++)
	{
		if (st->stocks[i].queue == QC_REF(st, queue))
			atomic_fetch_and(&st->stocks[i].word, ~OPEN);
	}
}

bool
qc_stocks_recall(QcState *st, const QcQueue *queue)
{
	bool		any = false;

	qc_assert_exclusive(st);
	for (int i = 0; i < QC_STOCKS && (queue == NULL ? st->npins : queue->stocked_bytes) > 0; i++)
	{
		if (queue == NULL ? st->stocks[i].queue != 0 : st->stocks[i].queue == QC_REF(st, queue))
			any |= stock_empty(st, &st->stocks[i]);
	}
	return any;
}

void
qc_stock_recall(QcState *st, uint64_t partition)
{
	QcStock    *stock = &st->stocks[partition % QC_STOCKS];

	if (atomic_load(&stock->word) >> PARTITION_SHIFT == partition)
		(void) stock_empty(st, stock);
}

bool
qc_stocks_yield_credit(QcState *st, QcClass class, uint32_t n, QcUrgency urgency)
{
	return qc_mem_credit(&st->mem, class, n, urgency) ||
		(qc_stocks_recall(st, NULL) && qc_mem_credit(&st->mem, class, n, urgency));
}

bool
qc_queue_is_pinned(QcState *st, const QcQueue *queue)
{
	(void) qc_stocks_recall(st, queue);
	return queue->pins > 0;
}

/* Would any push to the partition be admitted, and need no cursor? Its id must also fit the word. */
static bool
stock_may_open(const QcQueue *queue, const QcPartition *partition)
{
	return queue->options.value[QC_OPT_MAX_BYTES] == QC_FOREVER && queue->state == QC_QUEUE_LIVE &&
		(queue->flags & QC_QUEUE_NO_PUSH) == 0 && !queue->damaged && queue->handover == 0 && !queue->changing &&
		queue->credited_groups == 0 && partition->group_changes == queue->group_changes &&
		partition->side == QC_SIDE_NONE && partition->id <= UINT64_MAX >> PARTITION_SHIFT;
}

/* Take credit for the objects of n pushes, or for none. Needs the exclusive state lock. */
static bool
stock_credit_objects(QcState *st, uint32_t n)
{
	QcMem	   *mem = &st->mem;
	uint64_t	all = (uint64_t) st->npins + n;

	qc_assert_exclusive(st);
	if (all * STATE_PER_CREDIT > mem->total[QC_BUDGET_STATE] || all * INDEX_PER_CREDIT > mem->total[QC_BUDGET_INDEX] ||
		!qc_mem_credit(mem, QC_CLASS_UNSETTLED, n, QC_URGENCY_ADDS))
		return false;
	if (qc_mem_credit(mem, QC_CLASS_PENDING, n, QC_URGENCY_ADDS))
	{
		if (qc_index_credit(st, n))
			return true;
		qc_mem_uncredit(mem, QC_CLASS_PENDING, n);
	}
	qc_mem_uncredit(mem, QC_CLASS_UNSETTLED, n);
	return false;
}

/*
 * Add credits to an open stock, whose word was read in this hold. Takers can only have lowered its
 * count since, so the count cannot overflow.
 */
static void
stock_top_up(QcState *st, QcStock *stock, uint64_t word, uint64_t segment_size)
{
	QcQueue    *queue = QC_AT(st, QcQueue, stock->queue);
	QcLog	   *log = QC_AT(st, QcLog, queue->log);
	uint32_t	size = (uint32_t) (word & SIZE_MASK);
	uint32_t	n = QC_STOCK_CREDITS - (uint32_t) (word & COUNT_MASK);
	uint64_t	end = log->tail + log->credit;
	uint64_t	fit = end < log->allocated ? (log->allocated - end) / LOG_SHARE / size : 0;
	QcExtend	unused;

	qc_assert((word & OPEN) != 0 && n <= QC_STOCK_CREDITS);
	if (n > fit)
		n = (uint32_t) fit;
	if (n == 0 || size > segment_size / 2 || !stock_credit_objects(st, n))
		return;

	/* This cannot fail, because the active file has the room. */
	(void) qc_log_credit(st, log, (uint64_t) n * size, size, segment_size, &unused);
	queue->stocked_bytes += n * size;
	qc_queue_pin(st, queue, (int32_t) n);
	qc_partition_by_id(st, word >> PARTITION_SHIFT)->pins += n;
	stock->filled_seq = st->seq;
	atomic_fetch_add(&stock->word, n);
}

void
qc_stock_refill(QcState *st, const QcPartition *partition, uint32_t size, uint64_t segment_size)
{
	QcStock    *stock = &st->stocks[partition->id % QC_STOCKS];
	uint64_t	word;

	qc_assert_exclusive(st);
	qc_assert(size > 0 && size <= QC_STOCK_RECORD_MAX);
	if (!stock_may_open(QC_AT(st, QcQueue, partition->queue), partition))
		return;
	word = atomic_load(&stock->word);
	if (!stock_suits(word, partition->id, size))
	{
		/* Two busy partitions must not take the place from each other in turns. */
		if (word >> PARTITION_SHIFT != partition->id && (word & OPEN) != 0 &&
			st->seq - stock->filled_seq < STALE_ENTRIES)
			return;
		(void) stock_empty(st, stock);
		word = partition->id << PARTITION_SHIFT | OPEN | (size + SIZE_UNIT - 1) / SIZE_UNIT * SIZE_UNIT;
		atomic_store(&stock->word, word);
	}
	stock->queue = partition->queue;
	stock_top_up(st, stock, word, segment_size);
}
