/*
 * test_retain.c
 *		Retention: what may go and what stays, and what removing does to partitions, groups and counts; over a checkpoint and
 *		in a replay where what led to it is decided later.
 */
#include "portrait.h"
#include "retaining.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/apply/catalog.h"
#include "core/apply/sweep.h"
#include "core/delivery/group.h"
#include "core/delivery/standing.h"
#include "core/delivery/volume.h"
#include "core/space/retain_pass.h"
#include "core/state/range.h"

#define ALL UINT64_MAX

static QcRetainVerdict verdict;

static void
group_make(uint64_t id, uint8_t start, const char *name)
{
	QcGroupCreate create = {.group = id, .queue = 1, .start = start};

	create.name.bytes = (const uint8_t *) name;
	create.name.len = (uint16_t) strlen(name);
	machine_op_effect(&m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static void
gone(uint64_t id, uint64_t first, uint32_t count, uint32_t unread)
{
	QcGone		effect = {.queue = 1};
	QcGoneItem	item = {.partition = id, .first = first, .count = count, .unread = unread};

	machine_op_effect(&m, QC_EFFECT_GONE, &effect, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

static bool
judge(uint64_t id, uint64_t done_to, uint64_t any_to)
{
	QcRetainBounds bounds = {.done_to = done_to, .any_to = any_to};

	return qc_retain_judge(m.st, partition_of(id), &bounds, &verdict);
}

static void
nack(uint64_t lease, uint64_t id, uint64_t first, uint32_t count)
{
	QcNack		effect = {.lease = lease};
	QcNackItem	item = {.partition = id, .first = first, .count = count};

	machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

/* ---- judging ---- */

static void
test_finished_messages_go(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 10);
	CHECK(!judge(101, ALL, 0));
	CHECK_U64(machine_pop(&m, 1, 101, 7, 4, true), 4);
	CHECK(!judge(101, ALL, 0));
	machine_ack(&m, 7, 101, 0, 3);
	CHECK(judge(101, ALL, 0));
	CHECK_U64(verdict.start, 3);
	CHECK_U64(verdict.unread, 0);
	CHECK_U64(verdict.nranges, 0);

	/* not those that are too young */
	CHECK(judge(101, 2, 0));
	CHECK_U64(verdict.start, 2);
	machine_ack(&m, 7, 101, 3, 1);
	CHECK(judge(101, ALL, 0));
	CHECK_U64(verdict.start, 4);
	retaining_end();
}

/* The group that is furthest behind decides; one that begins with new messages waits for none. */
static void
test_every_group_counts(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 10);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 10, true), 10);
	machine_ack(&m, 7, 101, 0, 10);
	group_make(1, QC_START_OLDEST, "old");
	CHECK(!judge(101, ALL, 0));
	group_make(2, QC_START_NEW, "new");
	CHECK(!judge(101, ALL, 0));
	CHECK(qc_group_place(m.st, qc_group_by_id(m.st, queue_of(1), 1), partition_of(101), 6, false));
	CHECK(judge(101, ALL, 0));
	CHECK_U64(verdict.start, 6);
	retaining_end();
}

/* Without a group nobody has finished anything. */
static void
test_queue_without_groups_keeps_all(void)
{
	QcGroupDrop drop = {.queue = 1, .group = QC_DEFAULT_GROUP};

	retaining_begin();
	machine_push(&m, 1, 101, 10);
	machine_op_effect(&m, QC_EFFECT_GROUP_DROP, &drop, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 50, false, NULL), true);
	CHECK_U64(queue_of(1)->ngroups, 0);
	CHECK(!judge(101, ALL, 0));
	CHECK(judge(101, ALL, 4));
	CHECK_U64(verdict.start, 4);
	CHECK_U64(verdict.unread, 4);
	retaining_end();
}

/* Age takes unread messages too, but not one that somebody holds. */
static void
test_age_takes_all_but_what_is_leased(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 10);
	CHECK(judge(101, ALL, 6));
	CHECK_U64(verdict.start, 6);
	CHECK_U64(verdict.unread, 6);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 1, true), 1);
	CHECK_U64(machine_pop(&m, 1, 101, 8, 3, true), 3);
	nack(7, 101, 0, 1);
	machine_ack(&m, 8, 101, 1, 1);
	machine_ack(&m, 8, 101, 3, 1);

	/* 0 waits to be taken again, 1 and 3 are done, 2 is leased */
	CHECK(judge(101, ALL, 6));
	CHECK_U64(verdict.start, 2);
	CHECK_U64(verdict.unread, 1);
	if (CHECK_U64(verdict.nranges, 1))
	{
		CHECK_U64(verdict.ranges[0].first, 3);
		CHECK_U64(verdict.ranges[0].count, 3);
		CHECK_U64(verdict.ranges[0].unread, 2);
	}

	/* Without an age, only the finished message behind the waiting one goes. */
	CHECK(judge(101, ALL, 0));
	CHECK(verdict.start == 0 && verdict.nranges == 1 && verdict.ranges[0].first == 1 && verdict.ranges[0].count == 1);
	retaining_end();
}

/* What is on its way to the dead letters is read once more. */
static void
test_dying_message_stays(void)
{
	QcOptions	options;

	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT;
	options.value[QC_OPT_RETRY_LIMIT] = 0;
	machine_begin(&m);
	machine_queue(&m, 1, &options);
	machine_push(&m, 1, 101, 3);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 2, true), 2);
	nack(7, 101, 1, 1);
	machine_ack(&m, 7, 101, 0, 1);
	CHECK_U64(machine_flight(&m, 101, 1)->state, QC_FLIGHT_EXHAUSTED);
	CHECK(judge(101, ALL, ALL));
	CHECK_U64(verdict.start, 1);
	CHECK_U64(verdict.ranges[0].first, 2);
	retaining_end();
}

/* An entry that is not settled holds up what is behind it. */
static void
test_open_entry_stays(void)
{
	QcUnsettled *unsettled;

	retaining_begin();
	machine_push(&m, 1, 101, 2);
	machine_op_push(&m, 101, 1, 2);
	unsettled = machine_log(&m, 60, false, NULL);
	machine_push(&m, 1, 101, 2);
	CHECK(judge(101, ALL, ALL));
	CHECK_U64(verdict.start, 2);
	CHECK_U64(verdict.unread, 2);
	machine_settle(&m, unsettled, false);
	CHECK(judge(101, ALL, ALL));
	CHECK_U64(verdict.start, 6);
	CHECK_U64(verdict.unread, 4);
	retaining_end();
}

/* Large runs of finished messages behind a leased one become ranges, small ones are not worth it. */
static void
test_runs_behind_a_held_message(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 9);
	for (uint64_t i = 0; i < 9; i++)
		CHECK_U64(machine_pop(&m, 1, 101, 10 + i, 1, true), 1);
	for (uint64_t i = 1; i < 9; i++)
	{
		if (i != 5)
			machine_ack(&m, 10 + i, 101, i, 1);
	}
	CHECK(!judge(101, ALL, 0));

	/* A thorough judgement takes the small runs too. */
	CHECK(qc_retain_judge(m.st, partition_of(101), &(QcRetainBounds) {.done_to = ALL, .thorough = true}, &verdict));
	CHECK_U64(verdict.start, 0);
	if (CHECK_U64(verdict.nranges, 2))
	{
		CHECK_U64(verdict.ranges[0].first, 1);
		CHECK_U64(verdict.ranges[0].count, 4);
		CHECK_U64(verdict.ranges[1].first, 6);
		CHECK_U64(verdict.ranges[1].count, 3);
	}

	/* as if messages were large */
	partition_of(101)->bytes = 9 * 20000;
	CHECK(judge(101, ALL, 0));
	CHECK_U64(verdict.start, 0);
	if (CHECK_U64(verdict.nranges, 1))
	{
		CHECK_U64(verdict.ranges[0].first, 1);
		CHECK_U64(verdict.ranges[0].count, 4);
		CHECK_U64(verdict.ranges[0].unread, 0);
	}
	gone(101, 1, 4, 0);
	CHECK(!judge(101, ALL, 0));
	machine_ack(&m, 10, 101, 0, 1);
	CHECK(judge(101, ALL, 0));
	CHECK_U64(verdict.start, 5);
	remove_below(101, 5, 0);
	CHECK_U64(partition_of(101)->aborted.head, 0);
	retaining_end();
}

/* ---- removing ---- */

static void
test_removing_below(void)
{
	QcGroup    *old;

	retaining_begin();
	machine_push(&m, 1, 101, 10);
	group_make(1, QC_START_OLDEST, "old");
	old = qc_group_by_id(m.st, queue_of(1), 1);
	CHECK_U64(old->unscanned, 10);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 4, true), 4);
	nack(7, 101, 1, 1);
	remove_below(101, 3, 2);
	CHECK_U64(partition_of(101)->start, 3);
	CHECK_U64(partition_of(101)->visible, 7);
	CHECK_U64(queue_of(1)->visible, 7);
	CHECK_U64(queue_of(1)->unread, 2);
	CHECK_U64(old->unscanned, 7);
	CHECK(machine_flight(&m, 101, 0) != NULL);
	CHECK(machine_flight(&m, 101, 1) == NULL);
	expect_stored();
	CHECK_U64(queue_of(1)->unread, 2);

	/* what was leased goes on, though its place is gone */
	machine_ack(&m, 7, 101, 0, 1);
	CHECK(machine_flight(&m, 101, 0) == NULL);

	/* never delivered: passed over */
	remove_below(101, 6, 2);
	CHECK_U64(qc_group_default(m.st, queue_of(1))->nready, 4);
	CHECK_U64(machine_pop(&m, 1, 101, 8, 10, true), 4);
	CHECK(machine_flight(&m, 101, 6) != NULL);

	/* to the end, and never back */
	remove_below(101, 10, 0);
	CHECK_U64(partition_of(101)->visible, 0);
	remove_below(101, 4, 0);
	CHECK_U64(partition_of(101)->start, 10);
	machine_push(&m, 1, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 9, 10, true), 1);
	CHECK(machine_flight(&m, 101, 10) != NULL);
	expect_stored();
	retaining_end();
}

static void
test_removing_a_range(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 10);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 2, true), 2);
	gone(101, 4, 3, 3);
	CHECK_U64(partition_of(101)->visible, 7);
	CHECK_U64(queue_of(1)->unread, 3);
	CHECK_U64(qc_group_default(m.st, queue_of(1))->nready, 5);
	expect_stored();
	CHECK_U64(qc_skip_aborted(m.st, partition_of(101), 4), 7);
	CHECK_U64(machine_pop(&m, 1, 101, 8, 10, true), 5);
	CHECK(machine_flight(&m, 101, 3) != NULL);
	CHECK(machine_flight(&m, 101, 4) == NULL);
	CHECK(machine_flight(&m, 101, 7) != NULL);

	/* neighbours become one, on either side and in the middle */
	gone(101, 8, 1, 0);
	gone(101, 7, 1, 0);
	CHECK_U64(QC_AT(m.st, QcAbortedRange, partition_of(101)->aborted.head)->count, 5);
	CHECK_U64(QC_AT(m.st, QcAbortedRange, partition_of(101)->aborted.head)->next, 0);
	expect_stored();
	retaining_end();
}

/* Where the groups stand that come later: never below the start, never in a range. */
static void
test_groups_below_the_start(void)
{
	QcSeek		seek = {.mode = QC_SEEK_SET, .queue = 1, .group = QC_DEFAULT_GROUP};
	QcSeekItem	place = {.partition = 101, .position = 1};
	QcGroup    *late;
	uint32_t	used;

	retaining_begin();
	machine_push(&m, 1, 101, 10);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 10, true), 10);
	machine_ack(&m, 7, 101, 0, 10);
	remove_below(101, 3, 0);
	gone(101, 4, 2, 0);
	group_make(1, QC_START_OLDEST, "late");
	late = qc_group_by_id(m.st, queue_of(1), 1);
	CHECK_U64(late->unscanned, 5);
	CHECK_U64(qc_group_cursor(m.st, late, partition_of(101), false, &used)->fetch, 3);
	CHECK_U64(late->nready, 5);
	machine_op_effect(&m, QC_EFFECT_SEEK, &seek, &place, sizeof(place), 1);
	machine_settle(&m, machine_log(&m, 70, false, NULL), true);
	CHECK_U64(qc_cursor_of(m.st, partition_of(101), qc_group_default(m.st, queue_of(1)))->fetch, 3);
	place.position = 5;
	machine_op_effect(&m, QC_EFFECT_SEEK, &seek, &place, sizeof(place), 1);
	machine_settle(&m, machine_log(&m, 71, false, NULL), true);
	CHECK_U64(qc_cursor_of(m.st, partition_of(101), qc_group_default(m.st, queue_of(1)))->fetch, 6);
	retaining_end();
}

/*
 * A replay applies a removal before it learns that what led to it was committed: leases on what is gone stay until then, and
 * messages that come to light later are gone already.
 */
static void
test_decided_later(void)
{
	QcAck		ack = {.lease = 7, .group = QC_DEFAULT_GROUP};
	QcAckItem	item = {.partition = 101, .first = 0, .count = 2};
	QcUnsettled *pushed;
	QcUnsettled *answered;

	retaining_begin();
	machine_push(&m, 1, 101, 3);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 2, true), 2);
	machine_op_effect(&m, QC_EFFECT_ACK, &ack, &item, sizeof(item), 1);
	answered = machine_log(&m, 80, false, NULL);
	machine_op_push(&m, 101, 1, 4);
	pushed = machine_log(&m, 81, false, NULL);
	remove_below(101, 2, 0);
	gone(101, 4, 2, 0);
	CHECK(machine_flight(&m, 101, 0) != NULL);
	CHECK_U64(partition_of(101)->visible, 1);
	machine_settle(&m, answered, true);
	CHECK(machine_flight(&m, 101, 0) == NULL);
	machine_settle(&m, pushed, true);
	CHECK_U64(partition_of(101)->visible, 3);
	CHECK_U64(qc_group_default(m.st, queue_of(1))->nready, 3);
	CHECK_U64(machine_pop(&m, 1, 101, 9, 10, true), 3);
	CHECK(machine_flight(&m, 101, 2) != NULL && machine_flight(&m, 101, 3) != NULL &&
		  machine_flight(&m, 101, 6) != NULL);
	retaining_end();
}

static void
expect_refused(QcEffectKind kind, const void *fixed, const void *item, QcStatus status)
{
	QcApply		apply = {.seq = m.st->seq + 1, .created_at = m.now, .monotonic = m.monotonic,
		.immediate = true, .recovering = true};
	uint8_t		bytes[256];
	QcWriter	w;
	QcReader	r;
	QcEffect	effect;

	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_effect_put(&w, kind, fixed, 1);
	qc_effect_put_item(&w, kind, item);
	qc_reader_init(&r, bytes, w.len);
	CHECK_U64(qc_effect_get(&r, &effect, &m.err), QC_OK);
	CHECK_U64(qc_apply_effect(m.st, &apply, &effect, &m.err), status);
}

/* What no server could have logged is damage; what a later entry has dropped is passed over. */
static void
test_impossible_removals(void)
{
	QcWatermark watermark = {.queue = 1};
	QcWatermarkItem start = {.partition = 101, .start = 4};
	QcGone		effect = {.queue = 1};
	QcGoneItem	range = {.partition = 101, .first = 2, .count = 2};

	retaining_begin();
	machine_push(&m, 1, 101, 3);
	expect_refused(QC_EFFECT_WATERMARK, &watermark, &start, QC_DAMAGED);
	expect_refused(QC_EFFECT_GONE, &effect, &range, QC_DAMAGED);
	range.first = 4;
	range.count = UINT32_MAX;
	expect_refused(QC_EFFECT_GONE, &effect, &range, QC_DAMAGED);
	start.partition = range.partition = m.st->next_partition_id;
	expect_refused(QC_EFFECT_WATERMARK, &watermark, &start, QC_DAMAGED);
	expect_refused(QC_EFFECT_GONE, &effect, &range, QC_DAMAGED);
	start.partition = range.partition = 77;
	expect_refused(QC_EFFECT_WATERMARK, &watermark, &start, QC_OK);
	expect_refused(QC_EFFECT_GONE, &effect, &range, QC_OK);
	CHECK_U64(partition_of(101)->start, 0);
	retaining_end();
}

/* ---- ranges of undone entries ---- */

static void
undone(uint32_t count)
{
	machine_op_push(&m, 101, 1, count);
	machine_settle(&m, machine_log(&m, 90, false, NULL), false);
}

/* A replay has no credit. Without memory for a range it changes nothing, and has the start refused. */
static void
test_replay_without_memory(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 5);
	while (qc_mem_alloc(&m.st->mem, QC_CLASS_PENDING) != 0)
		continue;
	qc_retain_undo(m.st, partition_of(101), 1, false);
	qc_retain_range(m.st, partition_of(101), 3, 4, false);
	CHECK_U64(m.st->effect_lost, 1);
	CHECK_U64(partition_of(101)->visible, 5);
	machine_end(&m);
}

/* Undone entries with dedup ids split a replayed removal into three ranges. It needs room for all of them. */
static void
test_replay_needs_several_ranges(void)
{
	for (int room = 1; room <= 3; room++)
	{
		QcRef		kept[3];

		retaining_begin();
		for (int i = 0; i < 3; i++)
		{
			machine_push(&m, 1, 101, 2);
			undone(1);
			kept[i] = qc_mem_alloc(&m.st->mem, QC_CLASS_PENDING);
		}
		queue_of(1)->last_dedup = m.st->last_created_at;
		while (qc_mem_alloc(&m.st->mem, QC_CLASS_PENDING) != 0)
			continue;
		for (int i = 0; i < room; i++)
			qc_mem_free(&m.st->mem, QC_CLASS_PENDING, kept[i]);
		qc_retain_range(m.st, partition_of(101), 1, 7, false);
		CHECK_U64(m.st->effect_lost, room < 3);
		CHECK_U64(partition_of(101)->visible, room < 3 ? 6 : 2);
		CHECK(qc_range_undone(m.st, partition_of(101), 2));
		CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].ncredited, 0);
		machine_end(&m);
	}
}

/* Many undone entries cut the finished messages behind a held one into small pieces. All of them go. */
static void
test_small_runs_between_ranges(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 10, 1, true), 1);
	for (uint64_t i = 1; i <= 300; i++)
	{
		undone(1);
		machine_push(&m, 1, 101, 1);
		CHECK_U64(machine_pop(&m, 1, 101, 10 + i, 1, true), 1);
		machine_ack(&m, 10 + i, 101, 2 * i, 1);
	}
	partition_of(101)->bytes = 601 * 1000;
	for (int pass = 0; pass < 300 && judge(101, ALL, 0); pass++)
	{
		for (uint32_t i = 0; i < verdict.nranges; i++)
			gone(101, verdict.ranges[i].first, verdict.ranges[i].count, 0);
	}
	CHECK_U64(partition_of(101)->visible, 1);
	retaining_end();
}

/* While a dedup id of it could be asked for, an undone entry is told apart from messages that are gone, below the start too. */
static void
test_undone_entries_are_remembered(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 2);
	undone(2);
	machine_push(&m, 1, 101, 2);
	queue_of(1)->last_dedup = m.now;
	CHECK_U64(machine_pop(&m, 1, 101, 7, 4, true), 4);
	machine_ack(&m, 7, 101, 0, 2);
	machine_ack(&m, 7, 101, 4, 2);
	gone(101, 4, 1, 0);
	gone(101, 0, 2, 0);
	CHECK(qc_range_undone(m.st, partition_of(101), 2) && qc_range_undone(m.st, partition_of(101), 3));
	CHECK(!qc_range_undone(m.st, partition_of(101), 1) && !qc_range_undone(m.st, partition_of(101), 4));
	expect_stored();
	remove_below(101, 6, 0);
	expect_stored();
	CHECK(qc_range_undone(m.st, partition_of(101), 3));
	CHECK(!qc_range_undone(m.st, partition_of(101), 4));

	/* an hour later nobody asks any more */
	machine_go_on(&m, QC_HOUR);
	machine_push(&m, 1, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 8, 4, true), 1);
	machine_ack(&m, 8, 101, 6, 1);
	remove_below(101, 7, 0);
	CHECK_U64(partition_of(101)->aborted.head, 0);
	CHECK_U64(partition_of(101)->aborted.tail, 0);
	retaining_end();
}

/* A queue without dedup ids has nothing to remember. */
static void
test_undone_entries_are_forgotten(void)
{
	retaining_begin();
	machine_push(&m, 1, 101, 2);
	undone(2);
	machine_push(&m, 1, 101, 2);
	gone(101, 0, 2, 0);
	gone(101, 4, 1, 0);
	CHECK_U64(QC_AT(m.st, QcAbortedRange, partition_of(101)->aborted.head)->count, 5);
	remove_below(101, 6, 0);
	CHECK_U64(partition_of(101)->aborted.head, 0);
	retaining_end();
}

static void
test_impossible_drops(void)
{
	QcPartitionDrop drop = {.queue = 1};
	QcPartitionDropItem item = {.partition = 101};
	QcUnsettled *unsettled;

	retaining_begin();
	expect_refused(QC_EFFECT_PARTITION_DROP, &drop, &item, QC_DAMAGED);
	machine_partition(&m, 1, 300, "p", QC_SIDE_NONE);
	machine_op_push(&m, 300, 1, 1);
	unsettled = machine_log(&m, 60, false, NULL);
	item.partition = 300;
	expect_refused(QC_EFFECT_PARTITION_DROP, &drop, &item, QC_DAMAGED);
	machine_settle(&m, unsettled, true);
	item.partition = 77;
	expect_refused(QC_EFFECT_PARTITION_DROP, &drop, &item, QC_OK);
	retaining_end();
}

int
main(void)
{
	UNIT_RUN(test_finished_messages_go);
	UNIT_RUN(test_every_group_counts);
	UNIT_RUN(test_queue_without_groups_keeps_all);
	UNIT_RUN(test_age_takes_all_but_what_is_leased);
	UNIT_RUN(test_dying_message_stays);
	UNIT_RUN(test_open_entry_stays);
	UNIT_RUN(test_runs_behind_a_held_message);
	UNIT_RUN(test_removing_below);
	UNIT_RUN(test_removing_a_range);
	UNIT_RUN(test_groups_below_the_start);
	UNIT_RUN(test_decided_later);
	UNIT_RUN(test_impossible_removals);
	UNIT_RUN(test_replay_without_memory);
	UNIT_RUN(test_replay_needs_several_ranges);
	UNIT_RUN(test_small_runs_between_ranges);
	UNIT_RUN(test_undone_entries_are_remembered);
	UNIT_RUN(test_undone_entries_are_forgotten);
	UNIT_RUN(test_impossible_drops);
	return unit_end();
}
