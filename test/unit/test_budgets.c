/*
 * test_budgets.c
 *		The bounded walks of delivery and of the views, at ten times their bounds (doc/internals/budgets.md).
 */
#include "retaining.h"

#include <stdio.h>

#include "core/delivery/attempt.h"

#include "core/delivery/overdue.h"
#include "core/delivery/pop.h"
#include "core/delivery/rate.h"
#include "core/delivery/ready.h"
#include "core/delivery/retain.h"
#include "core/delivery/shortage.h"
#include "core/delivery/standing.h"
#include "core/state/range.h"
#include "core/state/wait.h"
#include "core/state/walk.h"

#define DEFAULT		101
#define KEY			10000		/* the id of the first partition with a name */
#define SMALL_BOUND 64			/* the largest of those that are private to their files */
#define MANY		(10 * SMALL_BOUND)

static QcGroup *
group(void)
{
	return qc_group_default(m.st, queue_of(1));
}

static void
begin_with(QcOption option, int64_t value)
{
	QcOptions	options;

	qc_options_default(&options);
	options.set = 1u << option;
	options.value[option] = value;
	machine_begin_small(&m, 32u << 20);
	machine_queue(&m, 1, &options);
}

static void
begin(void)
{
	begin_with(QC_OPT_RETRY_LIMIT, -1);
}

static void
add_keys(uint32_t n, uint32_t messages)
{
	for (uint64_t id = KEY; id < KEY + n; id++)
	{
		char		name[24];

		(void) snprintf(name, sizeof(name), "%llu", (unsigned long long) id);
		machine_partition(&m, 1, id, name, QC_SIDE_NONE);
		if (messages > 0)
			machine_push(&m, 1, id, messages);
	}
}

static QcCursor *
cursor_of(uint64_t partition)
{
	return qc_cursor_of(m.st, partition_of(partition), group());
}

/* Deliver the partition's next fresh message, and put it back for this time. Without a charge it is postponed. */
static void
put_off(uint64_t partition, int64_t us, QcCharge charge)
{
	QcCursor   *cursor = cursor_of(partition);
	QcReturn	how = {.delay_us = us, .at = {.now = m.now, .monotonic = m.monotonic}, .cause = QC_DEAD_NACKED, .charge = (uint8_t) charge};

	qc_cursor_put_back(m.st, cursor, qc_cursor_take(m.st, cursor, cursor->fetch, 1, false), &how, true);
	qc_cursor_refresh(m.st, cursor);
}

static void
test_retry_among_many_ready(void)
{
	int			calls = 0;

	begin();
	add_keys(MANY, 1);
	put_off(KEY + MANY - 1, 0, QC_CHARGE_COUNTS);
	while (!QC_AT(m.st, QcCursor, group()->ready.head)->offers_retry && CHECK(++calls <= 10))
		qc_shortage_seek_retry(m.st, group());
	CHECK(QC_AT(m.st, QcCursor, group()->ready.head) == cursor_of(KEY + MANY - 1));
	retaining_end();
}

static void
test_many_groups_lack_memory(void)
{
	begin();
	for (uint64_t id = 2; id <= MANY; id++)
		machine_queue(&m, id, NULL);
	for (uint64_t id = 1; id <= MANY; id++)
		qc_shortage_note(m.st, qc_group_default(m.st, queue_of(id)), QC_LACKS_LEASE);
	for (int i = 0; i < 10; i++)
		qc_shortage_review(m.st);
	CHECK_U64(m.st->lacking.head, 0);
	retaining_end();
}

static void
test_many_throttled_groups(void)
{
	QcOptions	options;

	begin_with(QC_OPT_RATE_LIMIT, 1);
	options = queue_of(1)->options;
	for (uint64_t id = 2; id <= MANY; id++)
		machine_queue(&m, id, &options);
	for (uint64_t id = 1; id <= MANY; id++)
		qc_rate_take(m.st, qc_group_default(m.st, queue_of(id)), 1, m.monotonic);
	CHECK(qc_group_default(m.st, queue_of(MANY))->allowance.throttled);
	machine_go_on(&m, QC_HOUR);
	for (int i = 0; i < 10; i++)
		qc_rate_run(m.st, m.monotonic);
	CHECK_U64(m.st->throttled, 0);
	retaining_end();
}

/* Each pop sends the partitions that it has passed over to the end of the line. */
static void
test_pop_in_order_behind_many_held_up(void)
{
	QcPopRequest request = {.batch = 1, .max_partitions = 1, .in_order = true};
	uint32_t	held_up = 10 * QC_POP_HELD_UP_MAX;
	QcRun		run = {0};
	uint32_t	nruns;
	int			pops = 0;

	begin_with(QC_OPT_ORDERED, 0);
	add_keys(held_up + 1, 2);
	for (uint64_t id = KEY; id < KEY + held_up; id++)
		put_off(id, QC_HOUR, QC_CHARGE_COUNTS);
	request.queue = queue_of(1);
	request.group = group();
	while (qc_pop_choose(m.st, &request, &run, 1, &nruns) == 0 && CHECK(++pops < 10))
		continue;
	CHECK_U64(run.partition, KEY + held_up);
	retaining_end();
}

static void
test_new_group_scans_many_partitions(void)
{
	QcGroupCreate create = {.group = 1, .queue = 1, .start = QC_START_OLDEST, .name = {(const uint8_t *) "g", 1}};
	uint64_t	asked[QC_POP_UNSCANNED_MAX];
	uint32_t	nasked;
	QcGroup    *late;

	begin();
	add_keys(10 * QC_POP_UNSCANNED_MAX, 1);
	machine_op_effect(&m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
	late = qc_group_by_id(m.st, queue_of(1), 1);
	CHECK(qc_mem_credit(&m.st->mem, QC_CLASS_CURSOR, 10 * QC_POP_UNSCANNED_MAX, QC_URGENCY_DELIVERS));
	for (int i = 0; i < 11 && qc_group_scanning(late); i++)
		(void) qc_group_scan(m.st, late, asked, &nasked);
	CHECK_U64(late->noffered, 10 * QC_POP_UNSCANNED_MAX);
	retaining_end();
}

/* A retry whose place by position is far from all others comes last, and none is lost. */
static void
test_retry_far_from_its_neighbours(void)
{
	begin_with(QC_OPT_NUMBERED, 1);
	machine_push(&m, 1, DEFAULT, 2 * MANY + 1);
	for (uint64_t p = 0; p <= 2 * MANY; p++)
		put_off(DEFAULT, p % (2 * MANY) == 0 ? 0 : QC_HOUR, QC_CHARGE_COUNTS);
	qc_flight_reschedule(m.st, machine_flight(&m, DEFAULT, MANY), 1, m.monotonic);
	qc_cursor_refresh(m.st, cursor_of(DEFAULT));
	CHECK_U64(QC_AT(m.st, QcFlight, cursor_of(DEFAULT)->retry.tail)->position, MANY);
	CHECK_U64(machine_pop(&m, 1, DEFAULT, 7, 10, true), 3);
	retaining_end();
}

/* A partition is never dropped under its delayed message, however many of another one come before it in their bucket. */
static void
test_delayed_message_in_a_long_bucket(void)
{
	uint64_t	neighbour = KEY + 1;
	uint64_t	side;

	begin();
	while (qc_table_bucket(m.st, &m.st->delayed_targets, qc_hash_id(neighbour)) != qc_table_bucket(m.st, &m.st->delayed_targets, qc_hash_id(KEY)))
		neighbour++;
	side = neighbour + 1;
	add_keys(1, 0);
	machine_partition(&m, 1, neighbour, "neighbour", QC_SIDE_NONE);
	machine_partition(&m, 1, side, "", QC_SIDE_DELAY);
	CHECK(!qc_side_may_aim_at(m.st, partition_of(neighbour)));
	machine_op_delay(&m, side, 1, MANY, KEY, m.now + QC_HOUR);
	machine_op_delay(&m, side, 1, 1, neighbour, m.now + QC_HOUR);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	CHECK(qc_side_may_aim_at(m.st, partition_of(neighbour)));
	retaining_end();
}

static void
test_going_back_over_many_ranges(void)
{
	uint64_t	end = 2 * MANY;
	uint64_t	messages = 0;

	begin();
	machine_push(&m, 1, DEFAULT, 2 * MANY);
	for (uint64_t p = 0; p < end; p += 2)
		qc_retain_range(m.st, partition_of(DEFAULT), p, p + 1, false);
	while (end > 0)
	{
		uint64_t	from = qc_range_back(m.st, partition_of(DEFAULT), 0, end, MANY);

		if (!CHECK(from < end))
			break;
		messages += end - from - qc_range_covered(m.st, partition_of(DEFAULT), from, end);
		end = from;
	}
	CHECK_U64(messages, MANY);
	retaining_end();
}

static void
test_follower_trims_many_partitions(void)
{
	QcTrimWalk	walk = {0};
	uint32_t	n = 10 * QC_UNTRIMMED_MAX;

	begin();
	add_keys(n, 40);
	for (uint64_t i = 0; i < 20 * n; i++)
		qc_retain_range(m.st, partition_of(KEY + i / 20), 2 * (i % 20) + 1, 2 * (i % 20) + 2, false);
	m.st->trims_later = true;
	for (uint64_t id = KEY; id < KEY + n; id++)
		qc_retain_below(m.st, partition_of(id), 40);
	CHECK(m.st->untrimmed_lost);
	while (qc_range_trim_more(m.st, &walk))
		continue;
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 0);
	retaining_end();
}

/* ---- views ---- */

static QcBlock
whole_block(uint64_t partition)
{
	QcBlock		block = qc_view_block(m.st, group(), partition_of(partition), m.now, 0);

	while (block.next != 0)
		qc_view_block_on(m.st, cursor_of(partition), &block);
	return block;
}

static void
test_retry_behind_many_sleepers(void)
{
	QcBlock		block;

	begin();
	for (int i = 0; i < 10; i++)
		machine_push(&m, 1, DEFAULT, QC_VIEW_SLOTS);
	for (int i = 0; i < 10 * QC_VIEW_SLOTS; i++)
		put_off(DEFAULT, QC_HOUR, QC_CHARGE_NOT);
	CHECK_U64(whole_block(DEFAULT).reason, QC_BLOCK_NONE);
	machine_push(&m, 1, DEFAULT, 2);
	put_off(DEFAULT, 3 * QC_HOUR, QC_CHARGE_COUNTS);
	put_off(DEFAULT, 2 * QC_HOUR, QC_CHARGE_COUNTS);
	block = whole_block(DEFAULT);
	CHECK_U64(block.reason, QC_BLOCK_RETRY);
	CHECK_U64(block.messages, 2);
	CHECK(block.until == m.now + 2 * QC_HOUR);
	retaining_end();
}

/* Return the partition of the last message that the steps of a walk find, or 0. */
static uint64_t
overdue_partition(QcOverdue *walk)
{
	uint64_t	found = 0;

	for (bool more = true; more;)
	{
		QcCandidates step;

		more = qc_overdue_step(m.st, group(), walk, &step);
		found = step.n > 0 ? step.views[step.n - 1].partition->id : found;
	}
	return found;
}

static void
test_backlog_behind_many_sleeping_keys(void)
{
	uint64_t	last = KEY + 10 * QC_WALK_SLICE;
	QcOverdue	walk = {0};

	begin();
	add_keys(10 * QC_WALK_SLICE + 1, 1);
	for (uint64_t id = KEY; id <= last; id++)
		put_off(id, QC_DAY, QC_CHARGE_NOT);
	CHECK(overdue_partition(&walk) == 0 && !walk.has_due);
	CHECK_U64(whole_block(last).reason, QC_BLOCK_NONE);
	CHECK_U64(overdue_partition(&(QcOverdue) {.any_message = true}), last);
	machine_push(&m, 1, last, 1);

	/* The new message waits behind a snooze, and so for no consumer. */
	CHECK_U64(overdue_partition(&(QcOverdue) {0}), 0);
	CHECK_U64(whole_block(last).reason, QC_BLOCK_DELAY);
	retaining_end();
}

int
main(void)
{
	UNIT_RUN(test_retry_among_many_ready);
	UNIT_RUN(test_many_groups_lack_memory);
	UNIT_RUN(test_many_throttled_groups);
	UNIT_RUN(test_pop_in_order_behind_many_held_up);
	UNIT_RUN(test_new_group_scans_many_partitions);
	UNIT_RUN(test_retry_far_from_its_neighbours);
	UNIT_RUN(test_delayed_message_in_a_long_bucket);
	UNIT_RUN(test_going_back_over_many_ranges);
	UNIT_RUN(test_follower_trims_many_partitions);
	UNIT_RUN(test_retry_behind_many_sleepers);
	UNIT_RUN(test_backlog_behind_many_sleeping_keys);
	return unit_end();
}
