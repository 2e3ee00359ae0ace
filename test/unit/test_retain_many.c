/*
 * test_retain_many.c
 *		One walk of retention reaches the end of ten times as many flights, ranges or queues as one of its steps.
 */
#include "retaining.h"

#include "core/delivery/attempt.h"
#include "core/delivery/ready.h"
#include "core/delivery/standing.h"
#include "core/space/retain_pass.h"
#include "core/state/range.h"
#include "core/state/share.h"

#define MANY		(10 * QC_RETAIN_FLIGHTS)
#define HOLD_STEPS	(4 * QC_RETAIN_FLIGHTS)
#define PARTITION	101

static QcRetainStep step;

/* What a walk has done. */
typedef struct Walked
{
	uint32_t	entries;
	uint32_t	searches;
	uint32_t	oversized;
	uint64_t	longest;		/* steps of a look */
} Walked;

/* Log what the noted partitions lose, as the worker does. Returns false if that is nothing. */
static bool
put(void)
{
	static uint8_t buffer[QC_SMALL_BUFFER(QC_RETAIN_EFFECTS)];
	QcSmallPlan small;
	QcLack		lack;
	QcExtend	extend;
	QcWriter	w;
	uint32_t	effects;

	qc_plan_small(&small, buffer, QC_RETAIN_EFFECTS);
	small.plan.needs.npending = step.nranges;

	/* There are no files: the ring is written out by forgetting it, and a log grows by saying so. */
	atomic_store(&m.ring->written, atomic_load(&m.ring->head));
	while (qc_plan_credit(m.st, m.ring, &small.plan, 64u << 20, &lack, &extend, &m.err) != QC_OK && CHECK(lack == QC_LACK_LOG))
		qc_log_extended(m.st, &extend, 64u << 20);
	w = qc_plan_small_writer(&small);
	effects = qc_retain_put(m.st, &step, &w);
	if (effects == 0)
	{
		qc_plan_uncredit(m.st, &small.plan);
		return false;
	}
	qc_plan_small_done(&small, &w, effects);
	qc_plan_sequence(m.st, m.ring, &small.plan, 64u << 20, m.now, m.monotonic);
	return true;
}

/* Answer the search that an edge asks for. */
static void
find_edge(QcRetainEdge *edge, uint64_t position, Walked *walked)
{
	if (!edge->search)
		return;
	edge->found = true;
	edge->position = position;
	edge->at = m.now;
	walked->searches++;
}

/* One whole walk. Every search finds `edge`. Without memory, no step gets credit for ranges. */
static Walked
walk(uint64_t edge, bool has_memory)
{
	Walked		walked = {0};

	step = (QcRetainStep) {.now = m.now};
	qc_retain_begin(m.st);
	for (bool more = true; more || step.nrest > 0;)
	{
		uint64_t	before = m.st->steps;

		more = qc_retain_look(m.st, &step);
		if (m.st->steps - before > walked.longest)
			walked.longest = m.st->steps - before;
		walked.oversized += step.nfull;
		for (QcRetainNote *note = step.notes; note < step.notes + step.n && !note->is_rest; note++)
		{
			find_edge(&note->done, edge, &walked);
			find_edge(&note->any, edge, &walked);
		}
		if (!has_memory)
			step.nranges = 0;
		walked.entries += step.n > 0 && put();
	}
	return walked;
}

static void
begin_with(QcOption option, int64_t value, uint64_t state_bytes)
{
	QcOptions	options;

	qc_options_default(&options);
	options.set = 1u << option;
	options.value[option] = value;
	machine_begin_small(&m, state_bytes);
	m.now = 1000 * QC_DAY;
	m.st->clock.running = 0;
	machine_queue(&m, 1, &options);
}

static void
begin(QcOption option, int64_t value)
{
	begin_with(option, value, 64u << 20);
}

static void
push(uint64_t partition, uint32_t count)
{
	for (uint32_t left = count; left > 0; left -= left < 1000 ? left : 1000)
		machine_push(&m, 1, partition, left < 1000 ? left : 1000);
}

/* Deliver a group's next messages. Of every `each`, the first is put off for a year and the others are finished. */
static void
deliver(uint64_t partition, uint64_t group, uint32_t count, uint32_t each, QcCharge charge)
{
	uint32_t	used;
	QcCursor   *cursor = qc_group_cursor(m.st, qc_group_by_id(m.st, queue_of(1), group), partition_of(partition), false, &used);
	QcReturn	how = {.delay_us = 365 * QC_DAY, .at = {.now = m.now, .monotonic = m.monotonic}, .cause = QC_DEAD_NACKED, .charge = (uint8_t) charge};

	for (uint32_t i = 0; i < count; i++)
	{
		QcFlight   *flight = qc_cursor_take(m.st, cursor, cursor->fetch, 1, false);

		if (each != 0 && i % each == 0)
			qc_cursor_put_back(m.st, cursor, flight, &how, true);
		else
			qc_cursor_finish(m.st, cursor, flight);
	}
	qc_cursor_refresh(m.st, cursor);
}

static void
add_waiting(uint32_t count, uint32_t each)
{
	push(PARTITION, count);
	deliver(PARTITION, QC_DEFAULT_GROUP, count, each, QC_CHARGE_COUNTS);
}

static void
add_finished(uint32_t count)
{
	add_waiting(count, 0);
}

static void
add_group(uint64_t id)
{
	QcGroupCreate create = {.group = id, .queue = 1, .start = QC_START_OLDEST, .name = {(const uint8_t *) "g", 1}};

	machine_op_effect(&m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static void
test_finished_behind_many_waiting(void)
{
	Walked		walked;

	begin(QC_OPT_CONSUMED_RETENTION, 0);
	add_waiting(MANY, 1);
	add_finished(1000);
	walked = walk(0, true);
	CHECK_U64(partition_of(PARTITION)->visible, MANY);
	CHECK_U64(walked.entries, 1);
	CHECK(walked.longest <= HOLD_STEPS);
	CHECK_U64(walk(0, true).entries, 0);
	retaining_end();
}

/* Each run is far smaller than a record. */
static void
test_finished_between_many_waiting(void)
{
	Walked		walked;

	begin(QC_OPT_CONSUMED_RETENTION, 0);
	add_waiting(3 * MANY, 3);
	CHECK(walk(0, true).longest <= HOLD_STEPS);
	CHECK_U64(partition_of(PARTITION)->visible, MANY);
	CHECK_U64(qc_group_lag(qc_group_default(m.st, queue_of(1))), MANY);
	CHECK_U64(queue_of(1)->unread, 0);
	walked = walk(0, true);
	CHECK_U64(walked.entries, 0);
	CHECK(walked.longest <= HOLD_STEPS);
	retaining_end();
}

/* The flights of many partitions do not add up in one hold. */
static void
test_waiting_in_many_partitions(void)
{
	begin(QC_OPT_CONSUMED_RETENTION, 0);
	for (uint64_t i = 0; i < 2 * QC_RETAIN_STEP; i++)
	{
		char		name[] = {(char) ('A' + i), '\0'};

		machine_partition(&m, 1, 1000 + i, name, QC_SIDE_NONE);
		push(1000 + i, 1100);
		deliver(1000 + i, QC_DEFAULT_GROUP, 1000, 1, QC_CHARGE_COUNTS);
		deliver(1000 + i, QC_DEFAULT_GROUP, 100, 2, QC_CHARGE_COUNTS);
	}
	CHECK(walk(0, true).longest <= HOLD_STEPS);
	CHECK_U64(queue_of(1)->visible, 2 * QC_RETAIN_STEP * 1050);
	retaining_end();
}

/* One search serves the whole partition. The young messages behind its edge stay. */
static void
test_consumed_retention(void)
{
	begin(QC_OPT_CONSUMED_RETENTION, QC_HOUR);
	add_waiting(MANY, 1);
	add_waiting(1000, 2);
	machine_go_on(&m, 2 * QC_HOUR);
	add_finished(7);
	CHECK_U64(walk(MANY + 1000, true).searches, 1);
	CHECK_U64(partition_of(PARTITION)->visible, MANY + 500 + 7);
	CHECK_U64(walk(MANY + 1000, true).searches, 0);
	retaining_end();
}

/* Age takes the waiting messages of two groups, and counts each once. */
static void
test_age_takes_many_waiting(void)
{
	begin(QC_OPT_RETENTION, QC_HOUR);
	add_group(1);
	add_waiting(MANY, 1);
	deliver(PARTITION, 1, MANY, 1, QC_CHARGE_COUNTS);
	machine_go_on(&m, 2 * QC_HOUR);
	CHECK(walk(0, true).longest <= HOLD_STEPS);
	CHECK_U64(partition_of(PARTITION)->start, MANY);
	CHECK_U64(queue_of(1)->unread, MANY);
	retaining_end();
}

/* Sleeping jobs that have survived a purge lie below the start. */
static void
test_many_below_the_start(void)
{
	QcPurge		purge = {.queue = 1, .partition = PARTITION, .entry = QC_PURGE_REQUEST};

	begin(QC_OPT_RETENTION, QC_HOUR);
	push(PARTITION, MANY);
	deliver(PARTITION, QC_DEFAULT_GROUP, MANY, 1, QC_CHARGE_NOT);
	machine_op_effect(&m, QC_EFFECT_PURGE, &purge, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 70, false, NULL), true);
	CHECK_U64(partition_of(PARTITION)->start, MANY);
	add_finished(10);
	CHECK(walk(0, true).longest <= HOLD_STEPS);
	CHECK_U64(partition_of(PARTITION)->visible, 0);
	CHECK_U64(qc_group_lag(qc_group_default(m.st, queue_of(1))), MANY);
	push(PARTITION, 1);
	machine_go_on(&m, 2 * QC_HOUR);
	(void) walk(0, true);
	CHECK_U64(qc_group_lag(qc_group_default(m.st, queue_of(1))), 0);
	CHECK_U64(queue_of(1)->unread, MANY + 1);
	retaining_end();
}

/* A walk without memory for ranges ends, and the next one makes up for it. */
static void
test_no_credit(void)
{
	begin(QC_OPT_CONSUMED_RETENTION, 0);
	add_waiting(2 * 10 * QC_RETAIN_RANGES, 2);
	CHECK_U64(walk(0, false).entries, 0);
	CHECK_U64(walk(0, true).entries, 10);
	CHECK_U64(partition_of(PARTITION)->visible, 10 * QC_RETAIN_RANGES);
	retaining_end();
}

/* A queue that is short of memory spends it only on large runs. */
static void
test_short_of_memory(void)
{
	QcShareUse	use = {0};
	uint64_t	kept;

	begin_with(QC_OPT_CONSUMED_RETENTION, 0, 2u << 20);
	for (; use.full < 0.6; qc_share_use(m.st, queue_of(1), &use))
		add_waiting(1000, 2);
	add_waiting(1, 1);
	kept = partition_of(PARTITION)->visible;
	add_finished(5000);
	(void) walk(0, true);
	CHECK_U64(partition_of(PARTITION)->visible, kept);
	retaining_end();
}

static void
test_many_oversized_queues(void)
{
	QcOptions	options;

	begin(QC_OPT_RETENTION_BYTES, 1);
	options = queue_of(1)->options;
	machine_push(&m, 1, PARTITION, 1);
	for (uint64_t id = 2; id <= 10 * QC_RETAIN_FULL; id++)
	{
		machine_queue(&m, id, &options);
		machine_push(&m, id, 100 + id, 1);
	}
	CHECK_U64(walk(0, true).oversized, 10 * QC_RETAIN_FULL);
	retaining_end();
}

static void
expect_kept(uint64_t first, uint64_t end, uint32_t finished, uint32_t unfinished)
{
	QcRetainKept kept = qc_retain_count_kept(m.st, partition_of(PARTITION), first, end);

	CHECK_U64(kept.finished, finished);
	CHECK_U64(kept.unfinished, unfinished);
}

/* retention_bytes tells finished messages from the others, even before they are removed. */
static void
test_counting(void)
{
	begin(QC_OPT_CONSUMED_RETENTION, 0);
	add_waiting(12, 3);
	push(PARTITION, 5);
	expect_kept(0, 12, 8, 4);
	expect_kept(10, 17, 2, 5);
	add_group(1);
	expect_kept(0, 12, 0, 12);
	deliver(PARTITION, 1, 12, 4, QC_CHARGE_COUNTS);
	expect_kept(0, 12, 6, 6);
	(void) walk(0, true);
	expect_kept(0, 17, 0, 11);
	retaining_end();
}

/* The cut for finished messages leaves the waiting ones between them. */
static void
test_bytes_take_finished_first(void)
{
	begin(QC_OPT_CONSUMED_RETENTION, QC_DAY);
	queue_of(1)->options.value[QC_OPT_RETENTION_BYTES] = 300;
	add_waiting(100, 10);
	machine_go_on(&m, QC_SECOND);
	CHECK_U64(walk(0, true).entries, 0);
	qc_retain_bytes(m.st, queue_of(1), &(QcRetainCount) {.last_push = queue_of(1)->last_push, .done_before = m.now});
	(void) walk(100, true);
	CHECK_U64(partition_of(PARTITION)->visible, 10);
	CHECK_U64(queue_of(1)->unread, 0);
	retaining_end();
}

int
main(void)
{
	UNIT_RUN(test_finished_behind_many_waiting);
	UNIT_RUN(test_finished_between_many_waiting);
	UNIT_RUN(test_waiting_in_many_partitions);
	UNIT_RUN(test_consumed_retention);
	UNIT_RUN(test_age_takes_many_waiting);
	UNIT_RUN(test_many_below_the_start);
	UNIT_RUN(test_no_credit);
	UNIT_RUN(test_short_of_memory);
	UNIT_RUN(test_many_oversized_queues);
	UNIT_RUN(test_counting);
	UNIT_RUN(test_bytes_take_finished_first);
	return unit_end();
}
