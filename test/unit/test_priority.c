/*
 * test_priority.c
 *		Priorities: their header, lists that are sorted by rank, raises in checkpoints and in sleep, and bands that are missing.
 */
#include "limited.h"
#include "sim_random.h"

#include <string.h>

#include "core/apply/sweep.h"
#include "core/delivery/overdue.h"
#include "core/delivery/shortage.h"
#include "core/space/live.h"
#include "core/state/raise.h"
#include "core/state/sleep.h"

#define BAD		1000			/* in place of a priority */
#define LISTED	24				/* objects of the random list */

static Machine m;

static int
priority_of(const char *headers)
{
	int8_t		priority = 1;
	bool		is_valid = qc_priority_of_headers((const uint8_t *) headers, strlen(headers), &priority);

	CHECK(is_valid || priority == 0);
	return is_valid ? priority : BAD;
}

static void
test_header(void)
{
	static const struct
	{
		const char *headers;
		int			priority;
	}			cases[] = {
		{"{\"qlog_priority\":100}", 100},
		{" { \"a\" : [1, \"q\"], \"qlog_priority\" :\n-100 } ", -100},
		{"{\"qlog_priority\": -0}", 0},
		{"{\"qlog_priority\": null}", 0},
		{"{\"qlog_priority\": \"x\", \"qlog_priority\": 7}", 7},
		{"{\"a\": \"qlog_priority\", \"b\": 5}", 0},
		{"{\"a\": {\"qlog_priority\": 5}}", 0},
		{"{\"a\\\"qlog_priority\": 5, \"qlog_priority2\": 5}", 0},
		{"{\"\\u0071log_priority\": 5}", 0},
		{"[\"qlog_priority\", 5]", 0},
		{"\"qlog_priority\"", 0},
		{"{}", 0},
		{"{\"qlog_priority\": 101}", BAD},
		{"{\"qlog_priority\": -101}", BAD},
		{"{\"qlog_priority\": 4294967301}", BAD},
		{"{\"qlog_priority\": 5.0}", BAD},
		{"{\"qlog_priority\": 1e1}", BAD},
		{"{\"qlog_priority\": \"5\"}", BAD},
		{"{\"qlog_priority\": true}", BAD},
		{"{\"qlog_priority\": [5]}", BAD},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
		CHECK_U64((uint64_t) priority_of(cases[i].headers), (uint64_t) cases[i].priority);
}

/* ---- lists ---- */

/* What a list must hold, in order. */
typedef struct Order
{
	uint32_t	n;
	QcRef		refs[LISTED];
} Order;

static int8_t
rank_of(QcRef ref)
{
	return QC_AT(m.st, QcSleepBacklog, ref)->rank;
}

/* Insert before the objects of the same rank, or behind them. */
static void
order_insert(Order *order, QcRef ref, bool goes_first)
{
	uint32_t	at = order->n++;

	for (; at > 0 && rank_of(order->refs[at - 1]) < rank_of(ref) + goes_first; at--)
		order->refs[at] = order->refs[at - 1];
	order->refs[at] = ref;
}

static QcRef
order_take(Order *order, uint32_t at)
{
	QcRef		ref = order->refs[at];

	memmove(order->refs + at, order->refs + at + 1, (--order->n - at) * sizeof(QcRef));
	return ref;
}

static bool
list_has_order(const QcList *list, const Order *order)
{
	QcRef		ref = list->head;
	QcRef		before = 0;

	for (uint32_t i = 0; i < order->n; i++, before = ref, ref = QC_AT(m.st, QcSleepBacklog, ref)->of_group.next)
	{
		bool		begins_tier = before == 0 || rank_of(before) != rank_of(order->refs[i]);

		if (ref != order->refs[i] || qc_ranks_before(m.st, QC_BACKLOG_RANKS, list, ref) != before ||
			(qc_ranks_at_most(m.st, QC_BACKLOG_RANKS, list, rank_of(ref)) == ref) != begins_tier)
			return false;
	}
	return ref == 0 && list->tail == before;
}

static void
test_random_list(void)
{
	uint64_t	random = 1;
	QcList		list = {0};
	Order		order = {0};

	machine_begin(&m);
	for (int step = 0; step < 20000 && CHECK(list_has_order(&list, &order)); step++)
	{
		/* The list is as often short as long. */
		uint32_t	at = (uint32_t) sim_random_below(&random, step / 1000 % 2 == 0 ? 4 : LISTED);
		QcRef		ref = at < order.n ? order_take(&order, (uint32_t) sim_random_below(&random, order.n)) : qc_mem_alloc(&m.st->mem, QC_CLASS_SLEEP_BACKLOG);

		if (QC_AT(m.st, QcSleepBacklog, ref)->turn++ == 0)
		{
			QC_AT(m.st, QcSleepBacklog, ref)->rank = (int8_t) ((int) sim_random_below(&random, 5) - 2);
			qc_ranks_append(m.st, QC_BACKLOG_RANKS, &list, ref);
			order_insert(&order, ref, false);
		}
		else if (sim_random_below(&random, 3) == 0)
		{
			qc_ranks_advance(m.st, QC_BACKLOG_RANKS, &list, ref, 0);
			order_insert(&order, ref, true);
		}
		else
		{
			qc_ranks_remove(m.st, QC_BACKLOG_RANKS, &list, ref);
			qc_mem_free(&m.st->mem, QC_CLASS_SLEEP_BACKLOG, ref);
		}
	}
	machine_end(&m);
}

/* ---- raises ---- */

static void
push(uint32_t key, int priority)
{
	machine_op_push(&m, LIMITED_ID(key), 1, 1);
	m.ops[m.nops - 1].priority = (int8_t) priority;
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
}

/* Pop and acknowledge one message, and return its key. */
static uint64_t
work(void)
{
	LimitedLease lease = limited_pop(&m, LIMITED_ANY, 1);

	if (lease.count == 0)
		return LIMITED_ANY;
	limited_log(&m, QC_EFFECT_POP_COMMIT, &(QcPopCommit) {lease.id});
	machine_ack(&m, lease.id, lease.runs[0].partition, lease.runs[0].first, 1);
	return lease.runs[0].partition - LIMITED_ID(0);
}

static uint32_t
count_raises(void)
{
	return m.st->mem.pools[QC_CLASS_RAISE].nused;
}

/* Key 1 has a raise for each priority, and key 2 a single message. */
static void
test_sleeping_raises(void)
{
	limited_begin(&m, 3, UINT64_C(8) << 20);
	for (int priority = QC_PRIORITY_MAX; priority >= -QC_PRIORITY_MAX; priority--)
		push(1, priority);
	push(2, -QC_PRIORITY_MAX + 1);
	CHECK_U64(count_raises(), QC_PRIORITIES + 1);
	limited_sleep(&m);
	CHECK_U64(m.st->sleep.count, 2);
	CHECK_U64(count_raises(), 0);
	CHECK(qc_sleepers_rank(m.st, limited_group(&m)) == QC_PRIORITY_MAX);

	/* Sleepers that are not the most urgent stay asleep. */
	for (int priority = QC_PRIORITY_MAX; priority > -QC_PRIORITY_MAX + 1; priority--)
	{
		if (priority % 50 == 0)
			limited_crash(&m);
		CHECK_U64(work(), 1);
		CHECK(qc_partition_sleeps(m.st, LIMITED_ID(2)));
	}
	CHECK_U64(work() + work(), 1 + 2);
	CHECK_U64(work(), 1);
	CHECK_U64(work(), LIMITED_ANY);

	/* A higher priority covers all earlier raises. */
	push(1, QC_PRIORITY_MAX);
	CHECK_U64(count_raises(), 2);
	machine_end(&m);
}

/* Make the message of a key a retry that is due. */
static void
fail(uint32_t key)
{
	LimitedLease lease = limited_pop(&m, key, 1);

	limited_log(&m, QC_EFFECT_RELEASE, &(QcRelease) {.lease = lease.id, .reason = QC_RELEASE_ABORT, .messages = 1});
}

/* Without memory only a retry can be delivered, however many urgent partitions stand before it. */
static void
test_retry_in_shortage(void)
{
	const uint32_t keys = 1000;
	int			searches = 0;

	limited_begin(&m, keys, UINT64_C(8) << 20);
	for (uint32_t key = 1; key < keys; key++)
		push(key, key < 700 ? 5 : -5);
	fail(keys - 1);
	for (; searches < 100 && !QC_AT(m.st, QcCursor, limited_group(&m)->ready.head)->offers_retry; searches++)
		qc_shortage_seek_retry(m.st, limited_group(&m));
	CHECK(searches <= 10);
	CHECK_U64(work(), keys - 1);

	/* Afterwards it has its own rank again. */
	push(keys - 1, -5);
	CHECK(limited_cursor(&m, keys - 1)->dirty.rank == -5);
	machine_end(&m);
}

/* Each rank has more partitions than a walk looks at, or only one. */
static void
test_overdue_in_each_tier(void)
{
	const uint32_t crowd = 2 * QC_VIEW_PARTITIONS;
	QcOverdue	walk = {0};
	QcCandidates found;
	uint32_t	seen = 0;

	limited_begin(&m, 1 + crowd + QC_PRIORITIES, UINT64_C(8) << 20);
	for (uint32_t key = 1; key <= crowd + QC_PRIORITIES; key++)
		push(key, key <= crowd ? QC_PRIORITY_MAX : (int) (key - crowd - 1) - QC_PRIORITY_MAX);
	for (bool has_more = true; has_more; seen += found.n)
		has_more = qc_overdue_step(m.st, limited_group(&m), &walk, &found);
	CHECK_U64(seen, QC_VIEW_PARTITIONS + QC_PRIORITIES - 1);
	machine_end(&m);
}

/* ---- bands ---- */

static QcStatus
replay_append(uint64_t partition)
{
	QcEffect	effect = {.kind = QC_EFFECT_APPEND,.u.append = {.partition = partition, .log = 1, .count = 1, .records = 1}};

	return qc_apply_effect(m.st, &(QcApply) {.seq = m.st->seq, .recovering = true, .immediate = true}, &effect, &m.err);
}

static void
test_missing_band(void)
{
	const uint64_t band = qc_band_id(LIMITED_ID(0), -7);
	const uint64_t missing = qc_band_id(LIMITED_ID(0), 7);
	uint64_t	next_id;

	limited_begin(&m, 1, UINT64_C(8) << 20);
	next_id = m.st->next_partition_id;
	machine_partition(&m, 1, band, "", QC_SIDE_NONE);
	limited_crash(&m);
	CHECK_U64(m.st->next_partition_id, next_id);
	CHECK_U64(limited_queue(&m)->npartitions, 1);
	CHECK_U64(limited_queue(&m)->nbands, 1);
	CHECK_U64(qc_partition_by_name(m.st, limited_queue(&m), "", 0)->id, LIMITED_ID(0));

	/*
	 * While the queue lives, the records of a band that it lacks are kept, and a replay does not
	 * pass over them.
	 */
	CHECK(qc_live_position(m.st, missing, 0));
	CHECK_U64(replay_append(missing), QC_DAMAGED);
	CHECK(qc_live_position(m.st, qc_band_id(next_id, 7), 0));

	limited_commit(&m, QC_EFFECT_QUEUE_DROP, &(QcQueueDrop) {1}, NULL, 0);
	CHECK(!qc_live_position(m.st, missing, 0));
	while (qc_queue_sweep(m.st, 1))
		CHECK(!qc_live_position(m.st, band, 0));
	CHECK(qc_partition_by_id(m.st, band) == NULL);
	CHECK_U64(replay_append(band), QC_OK);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_header);
	UNIT_RUN(test_random_list);
	UNIT_RUN(test_sleeping_raises);
	UNIT_RUN(test_retry_in_shortage);
	UNIT_RUN(test_overdue_in_each_tier);
	UNIT_RUN(test_missing_band);
	return unit_end();
}
