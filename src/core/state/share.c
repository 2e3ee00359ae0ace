/*
 * share.c
 *		Judging a queue by the state memory that it holds (share.h).
 */
#include "core/state/share.h"

#include <stdio.h>

#define SHARE_FACTOR		20	/* with a fifth free, the share is the other four */
#define PARTITIONS_FACTOR	4	/* their share is so much larger, and reached with a tenth free */
#define KIND_DIVISOR		16
#define KIND_MIN			512 /* a few objects of any kind, even if nothing is free */
#define CREATE_DIVISOR		20	/* of the usable memory: left free by new queues and groups */
#define WORTH_DIVISOR		64	/* ... not worth an eviction or a checkpoint */
#define NAME_SHOWN			48	/* two names fit into a QcError */

/* What a demand is judged by, in bytes. */
typedef struct ShareBalance
{
	int64_t		usable;
	int64_t		free;
	int64_t		total;			/* held by the queue */
	int64_t		of_kind;
	int			factor;
} ShareBalance;

/* Fill in what the queue holds of each kind, and return the sum. A dead group is being freed anyway. */
static int64_t
share_held(QcState *st, const QcQueue *queue, int64_t held[QC_HOLDS_COUNT])
{
	int64_t		total = 0;

	for (int i = 0; i < QC_HOLDS_COUNT; i++)
		held[i] = i < QC_HOLDS_FLIGHTS ? (int64_t) queue->held[i] * QC_REF_UNIT : 0;
	for (const QcGroup *group = QC_AT(st, QcGroup, queue->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		held[QC_HOLDS_FLIGHTS] += (int64_t) group->nflights * QC_SHARE_FLIGHT;
		held[QC_HOLDS_LEASES] += (int64_t) group->nleases * QC_SHARE_LEASE;
	}
	for (int i = 0; i < QC_HOLDS_COUNT; i++)
		total += held[i];
	return total;
}

/* Return the bytes of the partitions that stay resident until they have a token (core/delivery/partition_rate.h). */
static int64_t
share_throttled(const QcQueue *queue)
{
	return (int64_t) queue->nthrottled * QC_SHARE_PARTITION;
}

/* Return the bytes of the partitions that can go to sleep. A flight keeps at most one resident. */
static int64_t
share_idle(const QcQueue *queue, const int64_t held[QC_HOLDS_COUNT])
{
	int64_t		idle = held[QC_HOLDS_PARTITIONS] - held[QC_HOLDS_FLIGHTS] / QC_SHARE_FLIGHT * QC_SHARE_PARTITION - share_throttled(queue);

	return idle > 0 ? idle : 0;
}

static int64_t
share_held_of_kind(const QcDemand *demand)
{
	if (demand->kind < QC_HOLDS_FLIGHTS)
		return (int64_t) demand->queue->held[demand->kind] * QC_REF_UNIT;
	if (demand->kind == QC_HOLDS_LEASES)
		return (int64_t) demand->group->nleases * QC_SHARE_LEASE;

	/*
	 * A throttled partition outlasts its flight, so even pops of one message at a time could fill
	 * the memory.
	 */
	return (int64_t) demand->group->nflights * QC_SHARE_FLIGHT + share_throttled(demand->queue);
}

/* The balance of a queue that would hold all that is not free. */
static ShareBalance
share_worst_balance(const QcState *st)
{
	ShareBalance balance = {.usable = qc_mem_usable(&st->mem), .free = qc_mem_headroom(&st->mem), .factor = 1};

	balance.total = balance.of_kind = balance.usable - balance.free;
	return balance;
}

static ShareBalance
share_balance(QcState *st, const QcDemand *demand)
{
	ShareBalance balance = share_worst_balance(st);
	int64_t		held[QC_HOLDS_COUNT];

	balance.total = share_held(st, demand->queue, held);
	balance.of_kind = share_held_of_kind(demand);
	if (demand->kind == QC_HOLDS_PARTITIONS)
		balance.factor = PARTITIONS_FACTOR;
	else
		balance.total -= share_idle(demand->queue, held);

	/* A pop is judged after it has taken its credit, which must not count against it. */
	if (demand->kind >= QC_HOLDS_FLIGHTS)
		balance.free += qc_mem_at_hand(&st->mem, QC_CLASS_FLIGHT) + qc_mem_at_hand(&st->mem, QC_CLASS_LEASE) +
			qc_mem_at_hand(&st->mem, QC_CLASS_TIMER);
	return balance;
}

/* The rule. Would the queue be within the share after it has taken these bytes? */
static bool
share_allows(const ShareBalance *balance, int64_t bytes)
{
	double		free = balance->free > bytes ? (double) (balance->free - bytes) : 0;
	double		share = SHARE_FACTOR * free * free / (double) balance->usable;

	return (double) (balance->total + bytes) <= share * balance->factor ||
		(double) (balance->of_kind + bytes) <= share / KIND_DIVISOR + KIND_MIN;
}

/* Return the most bytes that the rule allows, up to `high`. */
static int64_t
share_most_allowed(const ShareBalance *balance, int64_t high)
{
	int64_t		low = 0;

	while (low < high)
	{
		int64_t		middle = high - (high - low) / 2;

		if (share_allows(balance, middle))
			low = middle;
		else
			high = middle - 1;
	}
	return low;
}

/* Return the queue that was last seen to hold most, if it holds more than `bytes`, and set them to that. */
static const QcQueue *
share_larger_queue(QcState *st, int64_t *bytes)
{
	const QcQueue *largest = qc_queue_by_id(st, st->largest_queue);
	int64_t		held[QC_HOLDS_COUNT];
	int64_t		total = largest == NULL || largest->state == QC_QUEUE_DEAD ? 0 : share_held(st, largest, held);

	if (total <= *bytes)
		return NULL;
	*bytes = total;
	return largest;
}

/*
 * Could any queue take `bytes` more of the state memory? This checks the worst case, a queue that
 * holds all memory in use, so it need not look at any queue.
 */
bool
qc_share_admits_anyone(const QcState *st, int64_t bytes)
{
	ShareBalance balance = share_worst_balance(st);

	return share_allows(&balance, bytes);
}

bool
qc_share_admits(QcState *st, const QcDemand *demand)
{
	return qc_share_would_admit(st, demand, 0);
}

/*
 * May the demand's queue take demand->bytes more of the state memory without exceeding its share?
 * `more_free` is first added to the free bytes, and may be negative.
 */
bool
qc_share_would_admit(QcState *st, const QcDemand *demand, int64_t more_free)
{
	ShareBalance balance = share_worst_balance(st);
	int64_t		most;

	qc_assert_exclusive(st);

	/* Fast path: even a queue that held all memory in use could take the bytes. */
	balance.free += more_free;
	if (share_allows(&balance, demand->bytes))
		return true;

	/* Otherwise let the budget follow the waiting work, and add up what this queue really holds. */
	qc_mem_grow(&st->mem, demand->kind == QC_HOLDS_SIDE_ITEMS || demand->kind == QC_HOLDS_FLIGHTS ? (uint64_t) demand->bytes : 0);
	balance = share_balance(st, demand);
	balance.free += more_free;

	/*
	 * Remember this queue if it is now the largest, for error messages. A search of all queues
	 * would hold the lock too long.
	 */
	most = balance.total;
	if (st->largest_queue != demand->queue->id && share_larger_queue(st, &most) == NULL)
		st->largest_queue = demand->queue->id;
	return share_allows(&balance, demand->bytes);
}

int64_t
qc_share_room(QcState *st, const QcDemand *demand)
{
	ShareBalance balance = share_balance(st, demand);

	return share_most_allowed(&balance, demand->bytes);
}

/*
 * Estimate the bytes that eviction and a checkpoint could free, if partitions of `pinned` bytes stay.
 * A queue stops right at its share, where any gain would admit it, so a small one does not count.
 */
static int64_t
share_freeable(const QcState *st, int64_t pinned)
{
	const QcPool *pools = st->mem.pools;
	int64_t		idle = ((int64_t) pools[QC_CLASS_PARTITION].nused - pools[QC_CLASS_QUEUE].nused) * QC_SHARE_PARTITION +
		((int64_t) pools[QC_CLASS_CURSOR].nused - pools[QC_CLASS_PARTITION].nused) * QC_BYTES_CURSOR - pinned;
	int64_t		bytes = (idle > 0 ? idle : 0) + (int64_t) st->ndirty * QC_BYTES_LEASE - qc_mem_usable(&st->mem) / WORTH_DIVISOR;

	return bytes > 0 ? bytes : 0;
}

/* New partitions always may evict, as that is how they take turns with the queue's old ones. */
bool
qc_share_eviction_helps(QcState *st, const QcDemand *demand)
{
	ShareBalance balance = share_balance(st, demand);
	int64_t		held[QC_HOLDS_COUNT];

	(void) share_held(st, demand->queue, held);
	balance.free += share_freeable(st, held[QC_HOLDS_PARTITIONS] - share_idle(demand->queue, held));
	return demand->kind == QC_HOLDS_PARTITIONS || share_allows(&balance, demand->bytes);
}

/* Estimate the bytes that empty queues and their groups take from the budget, beyond their own pages. */
static int64_t
share_definitions(const QcState *st)
{
	return (int64_t) st->mem.pools[QC_CLASS_QUEUE].nused * (QC_BYTES_NAME32 + QC_BYTES_LOG + QC_BYTES_PARTITION + QC_BYTES_NAME32) +
		(int64_t) st->mem.pools[QC_CLASS_GROUP].nused * QC_BYTES_CURSOR;
}

QcStatus
qc_share_check_create(const QcState *st, bool *eviction_helps, QcError *err)
{
	int64_t		twentieth = qc_mem_usable(&st->mem) / CREATE_DIVISOR;
	int64_t		definitions = share_definitions(st);
	int64_t		lacking = (definitions < twentieth ? definitions : twentieth) - qc_mem_headroom(&st->mem);

	if (lacking <= 0)
		return QC_OK;
	*eviction_helps = share_freeable(st, 0) >= lacking;

	/* The reserve and the twentieth grow with the budget. */
	return qc_error_set(err, QC_FULL, "qlog.state_memory is full, %llu kB would be enough for this; the rest is kept for existing queues",
						(unsigned long long) (st->mem.total[QC_BUDGET_STATE] + (uint64_t) lacking * 3 / 2 + 2 * QC_BUDGET_UNIT) / 1024);
}

uint64_t
qc_share_needed(QcState *st, const QcDemand *demand)
{
	ShareBalance balance = share_balance(st, demand);
	uint64_t	budget = st->mem.total[QC_BUDGET_STATE];

	/* The reserve takes up to a quarter of what is added. */
	do
	{
		uint64_t	more = (budget / 32 / QC_BUDGET_UNIT + 1) * QC_BUDGET_UNIT;

		budget += more;
		balance.usable += (int64_t) more;
		balance.free += (int64_t) (more / 4 * 3);
	} while (!share_allows(&balance, demand->bytes));
	return budget;
}

/* Shorten a long name, at the start of a UTF-8 character. */
static int
share_name_len(const QcState *st, const QcQueue *queue)
{
	const char *name = qc_name_at(st, queue->name);
	int			len = queue->name_len < NAME_SHOWN ? queue->name_len : NAME_SHOWN;

	while (len > 0 && len < queue->name_len && (name[len] & 0xC0) == 0x80)
		len--;
	return len;
}

/* The names in other databases are not the caller's to know. */
void
qc_share_explain(QcState *st, const QcQueue *queue, char *text, size_t size)
{
	int64_t		held[QC_HOLDS_COUNT];
	int64_t		bytes = share_held(st, queue, held);
	size_t		len = (size_t) snprintf(text, size, "queue \"%.*s\" has reached its share with %lld kB", share_name_len(st, queue),
										qc_name_at(st, queue->name), (long long) bytes / 1024);
	const QcQueue *larger = share_larger_queue(st, &bytes);

	if (larger == NULL || len >= size)
		return;
	if (larger->database == queue->database)
		snprintf(text + len, size - len, ", as queue \"%.*s\" holds %lld kB", share_name_len(st, larger),
				 qc_name_at(st, larger->name), (long long) bytes / 1024);
	else
		snprintf(text + len, size - len, ", as a queue of database %u holds %lld kB", larger->database,
				 (long long) bytes / 1024);
}

QcStatus
qc_share_refuse(QcState *st, const QcDemand *demand, QcError *err)
{
	char		holders[sizeof(err->text)];

	qc_share_explain(st, demand->queue, holders, sizeof(holders));
	return qc_error_set(err, QC_FULL, "qlog.state_memory is full, %llu kB would be enough for this; %s",
						(unsigned long long) qc_share_needed(st, demand) / 1024, holders);
}

void
qc_share_use(QcState *st, const QcQueue *queue, QcShareUse *use)
{
	ShareBalance balance = share_worst_balance(st);
	int64_t		growth = qc_mem_growth_left(&st->mem);
	int64_t		gaps;

	qc_assert_locked(st);
	use->total = share_held(st, queue, use->held);
	use->firm = balance.total = use->total - share_idle(queue, use->held);

	/* As in qc_mem_waiting, two gaps count as a part of each waiting message. */
	gaps = use->held[QC_HOLDS_GAPS] - 2 * (use->held[QC_HOLDS_FLIGHTS] / QC_SHARE_FLIGHT + (int64_t) queue->delayed) * QC_BYTES_PENDING;
	use->other = (gaps > 0 ? gaps : 0) + share_throttled(queue);
	balance.of_kind = balance.usable;
	use->room = share_most_allowed(&balance, balance.usable);
	use->full = use->room == 0 ? 1 : (double) use->firm / (double) (use->firm + use->room);
	balance.usable += growth;
	balance.free += growth;
	balance.of_kind = balance.usable;
	use->ceiling_room = growth == 0 ? use->room : share_most_allowed(&balance, balance.usable);
}

double
qc_share_taken(const QcState *st)
{
	ShareBalance balance = share_worst_balance(st);

	return balance.free <= 0 ? 1 : (double) balance.total / (double) balance.usable;
}

/* Any dirty row may be a deleted lease. It is time if they could be a sixty-fourth of a short memory. */
bool
qc_share_wants_checkpoint(const QcState *st)
{
	int64_t		usable = qc_mem_usable(&st->mem);

	return qc_mem_headroom(&st->mem) < usable / 4 && (int64_t) st->ndirty * QC_BYTES_LEASE > usable / WORTH_DIVISOR;
}

bool
qc_share_admits_new(const QcState *st, int64_t bytes, int64_t others)
{
	ShareBalance balance = share_worst_balance(st);
	int64_t		growth = qc_mem_growth_left(&st->mem);

	qc_assert_locked(st);
	balance.usable += growth;
	balance.free += growth + (int64_t) qc_mem_idle(&st->mem) - others;
	balance.total = balance.of_kind = 0;
	return share_allows(&balance, bytes);
}
