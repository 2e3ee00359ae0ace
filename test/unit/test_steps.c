/*
 * test_steps.c
 *		Work under the state lock: objects that are visited (core/state/steps.h), with many messages in whatever state.
 *
 * Each test would take a time that grows with the square of the number of messages if something were found by walking.
 */
#include "machine.h"

#include "core/commit/order.h"
#include "core/delivery/delay.h"
#include "core/delivery/due.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"
#include "core/state/range.h"
#include "core/state/steps.h"
#include "core/state/timer.h"

#define N			10000
#define PER_MESSAGE 60			/* a few times log2(N), whatever the order */
#define ORDERED		300
#define LANE		500
#define SECOND		INT64_C(1000000)

static Machine m;
static uint64_t mark;

static void
begin(void)
{
	QcOptions	options;

	machine_begin_small(&m, UINT64_C(64) << 20);
	m.st->wall_offset = m.now - m.monotonic;
	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT;
	options.value[QC_OPT_RETRY_LIMIT] = -1;
	machine_queue(&m, 1, &options);
	machine_partition(&m, 1, ORDERED, "p", QC_SIDE_NONE);
	machine_partition(&m, 1, LANE, "", QC_SIDE_DELAY);
	mark = m.st->steps;
}

/* What was done since the last call must have taken so many steps at most. */
static void
took(const char *what, uint64_t most)
{
	uint64_t	steps = m.st->steps - mark;

	if (!CHECK(steps <= most))
		printf("# %s: %llu steps\n", what, (unsigned long long) steps);
	mark = m.st->steps;
}

static void
nack(uint64_t lease, uint64_t partition, uint64_t first, uint32_t count)
{
	QcNack		effect = {.lease = lease};
	QcNackItem	item = {.partition = partition, .first = first, .count = count};

	machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

static void
test_ordered_redelivery(void)
{
	begin();
	machine_push(&m, 1, ORDERED, N);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 1, N, true), N);
	took("first delivery", PER_MESSAGE * N);
	nack(1, ORDERED, 0, QC_NACK_REST);
	took("nack", PER_MESSAGE * N);
	CHECK(qc_lease_by_id(m.st, 1) == NULL);
	CHECK_U64(machine_flight(&m, ORDERED, N - 1)->state, QC_FLIGHT_RETRY);
	took("looking at a slot", 2 * PER_MESSAGE); /* one path of a treap may be twice the average */
	machine_push(&m, 1, ORDERED, 10);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 2, N, true), N);
	took("second delivery", PER_MESSAGE * N);
	machine_ack(&m, 2, ORDERED, 0, N);
	took("acknowledgement", PER_MESSAGE * N);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 3, N, true), 10);
	machine_end(&m);
}

static void
test_single_answers(void)
{
	begin();
	machine_push(&m, 1, 101, N);
	CHECK_U64(machine_pop(&m, 1, 101, 1, N, true), N);
	for (uint64_t p = 1; p < N; p += 2)
		nack(1, 101, p, 1);
	took("nack of every other message", 2 * PER_MESSAGE * N);
	CHECK_U64(qc_lease_by_id(m.st, 1)->nflights, N / 2);
	for (uint64_t p = N; p > 0; p -= 2)
		machine_ack(&m, 1, 101, p - 2, 1);
	took("acknowledgements from the last one on", 2 * PER_MESSAGE * N);
	CHECK(qc_lease_by_id(m.st, 1) == NULL);
	CHECK_U64(machine_pop(&m, 1, 101, 2, 10, true), 10);
	took("next delivery", 10 * PER_MESSAGE);
	machine_end(&m);
}

/* A release of each of many leases of an unordered partition, the newest one first. */
static void
test_many_leases(void)
{
	begin();
	machine_push(&m, 1, 101, N);
	for (uint64_t i = 1; i <= N; i++)
		CHECK_U64(machine_pop(&m, 1, 101, i, 1, true), 1);
	took("deliveries", PER_MESSAGE * N);
	for (uint64_t i = N; i > 0; i--)
	{
		QcRelease	effect = {.lease = i, .delay_us = QC_DELAY_RULE, .reason = QC_RELEASE_EXPIRED,
			.messages = 1};

		machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
		(void) machine_log(&m, 0, true, NULL);
	}
	took("releases", PER_MESSAGE * N);
	machine_end(&m);
}

/* Fire what is due in bounded steps; returns how many calls that took. */
static uint32_t
run_timers(uint32_t budget)
{
	uint64_t	expired[8];
	uint32_t	fired;
	uint32_t	calls = 0;

	do
	{
		(void) qc_timers_step(m.st, m.monotonic, budget, &fired, expired, 8);
		took("a step of the timers", budget * PER_MESSAGE);
		calls++;
	} while (fired == budget);
	return calls;
}

/* Both clocks go on. */
static void
go_on(int64_t us)
{
	m.now += us;
	m.monotonic += us;
}

static void
test_overdue(void)
{
	static QcDelayed due[N];
	uint32_t	n;

	begin();
	for (uint32_t i = 0; i < N; i++)
	{
		machine_op_delay(&m, LANE, 1, 1, 101, m.now + 1000 + (int64_t) (i * 7919 % N));
		machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	}
	took("delayed pushes", PER_MESSAGE * N);
	go_on(SECOND);
	CHECK(run_timers(128) >= N / 128);
	n = qc_delay_next(m.st, 0, due, N);
	CHECK_U64(n, N);
	for (uint32_t i = 1; i < n; i++)
	{
		if (due[i - 1].due > due[i].due)
			CHECK_U64(due[i - 1].due, due[i].due);
	}
	machine_end(&m);
}

/* Many that are due at one moment far away come down the wheel level by level, in steps as well. */
static void
test_one_moment(void)
{
	uint64_t	expired[8];
	uint32_t	calls;

	begin();
	for (int i = 0; i < N / 1000; i++)
	{
		machine_op_delay(&m, LANE, 1, 1000, 101, m.now + 3600 * SECOND);
		machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	}
	took("delayed pushes", PER_MESSAGE * N);
	for (calls = 0; qc_delay_next(m.st, 0, &(QcDelayed) {0}, 1) == 0; calls++)
	{
		uint32_t	fired;
		int64_t		next = qc_timers_next(m.st);

		CHECK(next <= m.monotonic + 3601 * SECOND);
		if (next > m.monotonic)
			go_on(next - m.monotonic);
		(void) qc_timers_step(m.st, m.monotonic, 128, &fired, expired, 8);
		took("a step of the timers", 128 * PER_MESSAGE);
	}
	CHECK(calls > N / 128);
	(void) run_timers(128);
	CHECK(qc_delay_next(m.st, 0, &(QcDelayed) {0}, 1) == 1);
	CHECK_U64(m.st->ntimers, 0);
	machine_end(&m);
}

/* Every other message was rolled back. */
static void
test_undone_ranges(void)
{
	begin();
	for (uint32_t i = 0; i < 2000; i++)
	{
		machine_op_push(&m, 101, 1, 1);
		machine_settle(&m, machine_log(&m, 1000 + i, false, NULL), false);
		machine_push(&m, 1, 101, 1);
	}
	took("pushes", 4 * PER_MESSAGE * 2000);
	for (uint32_t i = 0; i < 2000; i++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, i + 1, 1, true), 1);
		took("a pop", 4 * PER_MESSAGE);
	}
	machine_end(&m);
}

/* A seek frees its slots in slices.  Meanwhile retention must not take their messages for finished ones. */
static void
test_seek_ahead(void)
{
	QcSeek		seek = {.mode = QC_SEEK_SET, .queue = 1, .group = QC_DEFAULT_GROUP};
	QcSeekItem	item = {.partition = 101, .position = 5};
	QcRetainBounds bounds = {.done_to = N};
	QcRetainVerdict verdict;
	QcOrderAhead ahead = {0};
	QcUnsettled *unsettled;

	begin();
	machine_push(&m, 1, 101, N);
	CHECK_U64(machine_pop(&m, 1, 101, 1, N, true), N);
	machine_op_effect(&m, QC_EFFECT_SEEK, &seek, &item, sizeof(item), 1);
	unsettled = machine_log(&m, 1000, false, NULL);
	took("delivery", PER_MESSAGE * N);
	while (qc_order_ahead(m.st, unsettled, 4711, &ahead, 100))
		took("a slice", PER_MESSAGE * 100);
	CHECK(machine_flight(&m, 101, N / 2) == NULL);
	CHECK_U64(m.st->commit_lsn, 4711);
	CHECK(!qc_retain_judge(m.st, qc_partition_by_id(m.st, 101), &bounds, &verdict));
	machine_settle(&m, unsettled, true);
	took("the decision", PER_MESSAGE * 100);
	CHECK(qc_retain_judge(m.st, qc_partition_by_id(m.st, 101), &bounds, &verdict));
	CHECK_U64(verdict.start, 5);
	CHECK_U64(machine_pop(&m, 1, 101, 2, N, true), N - 5);
	machine_end(&m);
}

/* One nack names every other message. In an ordered partition, each of them stands for the rest. */
static void
test_scattered_nack(void)
{
	static QcNackItem items[N / 2];

	for (int ordered = 0; ordered < 2; ordered++)
	{
		uint64_t	partition = ordered ? ORDERED : 101;
		QcNack		effect = {.lease = 1};

		begin();
		machine_push(&m, 1, partition, N);
		CHECK_U64(machine_pop(&m, 1, partition, 1, N, true), N);
		took("delivery", 2 * N);
		for (uint32_t i = 0; i < N / 2; i++)
			items[i] = (QcNackItem) {.partition = partition, .first = 2 * i + 1, .count = ordered ? QC_NACK_REST : 1};
		machine_op_effect(&m, QC_EFFECT_NACK, &effect, items, sizeof(items[0]), N / 2);
		(void) machine_log(&m, 0, true, NULL);
		took("nack", 2 * N);
		CHECK_U64(qc_lease_by_id(m.st, 1)->nflights, ordered ? 1 : N / 2);
		CHECK_U64(machine_flight(&m, partition, N - 1)->state, QC_FLIGHT_RETRY);
		machine_end(&m);
	}
}

/* Many entries commit behind an undecided one, in pairs whose second is settled first. One aborts. */
static void
test_long_undecided(void)
{
	QcUnsettled *blocker;

	begin();
	machine_op_push(&m, 101, 1, 1);
	blocker = machine_log(&m, 999, false, NULL);
	for (uint32_t i = 0; i < N / 2; i++)
	{
		QcUnsettled *late;

		machine_op_push(&m, 101, 1, 1);
		late = machine_log(&m, 1000 + i, false, NULL);
		machine_push(&m, 1, 101, 1);
		machine_settle(&m, late, i != 7);
	}
	took("pushes", PER_MESSAGE * N);
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 3);
	machine_settle(&m, blocker, true);
	took("the decision", PER_MESSAGE);
	CHECK_U64(qc_queue_by_id(m.st, 1)->unsettled_bytes, 0);
	CHECK_U64(machine_pop(&m, 1, 101, 1, N + 1, true), N);
	CHECK(machine_flight(&m, 101, 15) == NULL);
	machine_end(&m);
}

/* Cancelled and removed messages alternate in two runs, and the dedup window keeps their ranges apart. */
static void
test_adjacent_ranges(void)
{
	QcPartition *partition;

	begin();
	machine_push(&m, 1, 101, N + 1);
	partition = qc_partition_by_id(m.st, 101);
	qc_queue_by_id(m.st, 1)->last_dedup = m.now;
	for (uint64_t p = 1; p < N; p++)
	{
		if (p != N / 2)
			qc_range_add(m.st, partition, p, p + 1, p % 2 == 0, false);
	}
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, N - 2);
	took("removals", PER_MESSAGE * N);
	for (uint64_t p = 1; p < N; p += 7)
	{
		CHECK_U64(qc_skip_aborted(m.st, partition, p), p <= N / 2 ? N / 2 : N);
		took("skipping", 3 * PER_MESSAGE);
	}

	/* Now they could all be merged. */
	qc_queue_by_id(m.st, 1)->last_dedup = 0;
	qc_range_add(m.st, partition, N / 2, N / 2 + 1, true, false);
	took("closing the gap", 10 * PER_MESSAGE);
	qc_range_trim(m.st, partition);
	took("trimming", 100 * PER_MESSAGE);
	CHECK_U64(qc_skip_aborted(m.st, partition, 1), N);
	machine_end(&m);
}

/* A follower frees all obsolete ranges, but only a few in each hold. */
static void
test_follower_trims_in_slices(void)
{
	QcTrimWalk	walk = {0};
	QcPartition *partition;

	begin();
	machine_push(&m, 1, 101, N);
	partition = qc_partition_by_id(m.st, 101);
	for (uint64_t p = 1; p < N; p += 2)
		qc_retain_range(m.st, partition, p, p + 1, false);
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, N / 2);
	mark = m.st->steps;
	m.st->clock.running = 0;
	m.st->trims_later = true;
	qc_retain_below(m.st, partition, N - 100);
	do
		took("a slice", 100 * PER_MESSAGE);
	while (qc_range_trim_more(m.st, &walk));
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 50);
	machine_end(&m);
}

/* The same holds if more partitions are trimmed than the follower can note. */
static void
test_follower_trims_many_partitions(void)
{
	QcTrimWalk	walk = {0};

	begin();
	for (uint64_t id = 1000; id < 1000 + QC_UNTRIMMED_MAX + 10; id++)
	{
		char		name[24];

		snprintf(name, sizeof(name), "%llu", (unsigned long long) id);
		machine_partition(&m, 1, id, name, QC_SIDE_NONE);
		machine_push(&m, 1, id, 400);
		for (uint64_t p = 1; p < 400; p += 2)
			qc_retain_range(m.st, qc_partition_by_id(m.st, id), p, p + 1, false);
	}
	m.st->clock.running = 0;
	m.st->trims_later = true;
	qc_purge_queue(m.st, qc_queue_by_id(m.st, 1), (QcPurgeKept) {0});
	mark = m.st->steps;
	for (uint64_t id = 1000; id < 1000 + QC_UNTRIMMED_MAX + 10; id++)
	{
		qc_partition_touch(m.st, qc_partition_by_id(m.st, id));
		took("a reader", 8 * PER_MESSAGE);
	}
	while (qc_range_trim_more(m.st, &walk))
		took("a slice", 8 * PER_MESSAGE);
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 0);
	machine_end(&m);
}

/* Behind an undecided entry, two of every three commits fail. A restart comes before the decision. */
static void
test_failures_behind_undecided(void)
{
	uint64_t	blocker;

	begin();
	machine_op_push(&m, 101, 1, 1);
	blocker = machine_log(&m, 999, false, NULL)->seq;
	for (uint32_t i = 0; i < 3000; i++)
	{
		machine_op_push(&m, 101, 1, 1);
		machine_settle(&m, machine_log(&m, 1000 + i, false, NULL), i % 3 == 2);
		took("a push", 8 * PER_MESSAGE);
	}
	CHECK_U64(machine_pop(&m, 1, 101, 1, 10, true), 0);
	machine_reload(&m);
	mark = m.st->steps;
	machine_settle(&m, qc_unsettled_by_seq(m.st, blocker), true);
	took("the decision", 4 * PER_MESSAGE);
	CHECK_U64(qc_queue_by_id(m.st, 1)->unsettled_bytes, 0);
	CHECK_U64(qc_queue_by_id(m.st, 1)->kept.count, 1001);
	CHECK_U64(qc_queue_by_id(m.st, 1)->visible, 1001);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 3, true), 3);
	CHECK(machine_flight(&m, 101, 3) != NULL && machine_flight(&m, 101, 6) != NULL);
	machine_end(&m);
}

/*
 * A purge of the queue frees the retries of an ordered partition ahead, which meanwhile delivers
 * nothing. A nack just before its decision does not make it walk over the leased messages.
 */
static void
test_purge_ahead(void)
{
	QcPurge		purge = {.queue = 1};
	QcOrderAhead ahead = {0};
	QcUnsettled *unsettled;

	begin();
	machine_push(&m, 1, 101, N);
	machine_push(&m, 1, ORDERED, N);
	CHECK_U64(machine_pop(&m, 1, 101, 1, N, true), N);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 2, N, true), N);
	nack(2, ORDERED, 0, QC_NACK_REST);
	machine_op_effect(&m, QC_EFFECT_PURGE, &purge, NULL, 0, 0);
	unsettled = machine_log(&m, 1000, false, NULL);
	mark = m.st->steps;
	while (qc_order_ahead(m.st, unsettled, 4711, &ahead, 100))
		took("a slice", 10 * PER_MESSAGE);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 3, 1, true), 0);
	nack(1, 101, N - 1, 1);
	machine_settle(&m, unsettled, true);
	nack(1, 101, 0, 1);
	machine_push(&m, 1, ORDERED, 1);
	took("the decision and the first use of each partition", 10 * PER_MESSAGE);
	CHECK_U64(machine_pop(&m, 1, 101, 3, N, true), 1);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 4, N, true), 1);
	machine_end(&m);
}

/* One entry with many answers is too much for the last hold of a checkpoint, though it is one row. */
static void
test_heavy_unsettled_row(void)
{
	static QcAckItem items[1000];
	QcAck		ack = {.lease = 1};

	begin();
	machine_push(&m, 1, 101, 1000);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1000, true), 1000);
	machine_reload(&m);
	CHECK(qc_rows_are_few(m.st, 100));
	for (uint32_t i = 0; i < 1000; i++)
		items[i] = (QcAckItem) {.partition = 101, .first = i, .count = 1};
	machine_op_effect(&m, QC_EFFECT_ACK, &ack, items, sizeof(items[0]), 1000);
	(void) machine_log(&m, 1000, false, NULL);
	CHECK(!qc_rows_are_few(m.st, 100));
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_ordered_redelivery);
	UNIT_RUN(test_single_answers);
	UNIT_RUN(test_many_leases);
	UNIT_RUN(test_overdue);
	UNIT_RUN(test_one_moment);
	UNIT_RUN(test_undone_ranges);
	UNIT_RUN(test_seek_ahead);
	UNIT_RUN(test_scattered_nack);
	UNIT_RUN(test_long_undecided);
	UNIT_RUN(test_adjacent_ranges);
	UNIT_RUN(test_follower_trims_in_slices);
	UNIT_RUN(test_follower_trims_many_partitions);
	UNIT_RUN(test_failures_behind_undecided);
	UNIT_RUN(test_purge_ahead);
	UNIT_RUN(test_heavy_unsettled_row);
	return unit_end();
}
