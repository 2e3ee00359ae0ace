/*
 * test_side_queue.c
 *		Dead letters and their notes, through settlement, checkpoint and removal.
 */
#include "machine.h"

#include <string.h>

#include "core/apply/catalog.h"
#include "core/apply/sweep.h"
#include "core/delivery/letters.h"

#define LANE 200

static Machine m;
static bool noted;				/* do letters get notes, as in version 1.0? */

/* Queue 1 with five messages in its default partition, all of them leased under 7, and a dead side queue. */
static void
begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	machine_partition(&m, 1, LANE, "", QC_SIDE_DEAD);
	machine_push(&m, 1, 101, 5);
	CHECK_U64(machine_pop(&m, 1, 101, 7, 5, true), 5);
}

static void
put_reject(uint64_t position)
{
	QcDead		dead = {.lease = 7, .group = QC_DEFAULT_GROUP, .partition = 101,
		.position = position, .attempt = 1, .side = LANE, .cause = QC_DEAD_REJECTED | (noted ? 0 : QC_DEAD_IN_FRAME)};

	machine_op_dead(&m, &dead, 1);
}

/* A transaction that rejects one message, not settled. */
static QcUnsettled *
reject(uint64_t xid, uint64_t position)
{
	put_reject(position);
	return machine_log(&m, xid, false, NULL);
}

static QcPartition *
side(void)
{
	return qc_partition_by_id(m.st, LANE);
}

static QcSideItem *
item_at(uint64_t position)
{
	QcSideItem *item = qc_side_seek(m.st, side(), position, 0);

	return item != NULL && item->position == position ? item : NULL;
}

static uint64_t
dead(void)
{
	return qc_queue_by_id(m.st, 1)->dead;
}

static uint32_t
objects(void)
{
	return m.st->mem.pools[QC_CLASS_SIDE_ITEM].nused;
}

static bool
has(uint64_t position)
{
	return qc_letters_has(m.st, side(), position);
}

static uint32_t
ranges(void)
{
	return m.st->mem.pools[QC_CLASS_PENDING].nused;
}

static void
expect_item(uint64_t position, bool committed, uint64_t origin)
{
	const QcSideItem *item = item_at(position);

	CHECK(has(position) == committed);
	if (!noted)
	{
		CHECK(item == NULL);
		return;
	}
	if (!CHECK(item != NULL))
		return;
	CHECK_U64(item->side, QC_REF(m.st, side()));
	CHECK_U64(item->target, 101);
	CHECK_U64(item->origin, origin);
	CHECK_U64(item->attempt, 1);
	CHECK_U64(item->reason, QC_DEAD_REJECTED);
}

static void
test_reject_counts_when_settled(void)
{
	QcUnsettled *unsettled;

	begin();
	unsettled = reject(0, 2);
	expect_item(0, false, 2);
	CHECK_U64(dead(), 0);
	CHECK_U64(side()->visible, 0);
	CHECK(machine_flight(&m, 101, 2) != NULL);
	machine_settle(&m, unsettled, true);
	expect_item(0, true, 2);
	CHECK_U64(dead(), 1);
	CHECK_U64(side()->visible, 1);
	CHECK(machine_flight(&m, 101, 2) == NULL);
	CHECK(machine_flight(&m, 101, 1) != NULL);
	CHECK_U64(qc_lease_by_id(m.st, 7)->nflights, 4);
	CHECK_U64(qc_queue_by_id(m.st, 1)->acked, 0);
	machine_end(&m);
}

static void
test_aborted_reject_leaves_nothing(void)
{
	begin();
	machine_settle(&m, reject(30, 2), false);
	CHECK_U64(side()->items.head, 0);
	CHECK_U64(dead(), 0);
	CHECK(machine_flight(&m, 101, 2) != NULL);
	CHECK_U64(side()->next, 1);
	CHECK_U64(side()->stable, 1);

	/* its position in the side queue stays empty */
	machine_settle(&m, reject(0, 3), true);
	expect_item(1, true, 3);
	machine_reload(&m);
	CHECK_U64(objects(), !noted ? 0 : 1);
	machine_end(&m);
}

/* All messages of the lease in one entry: positions in the side queue follow the order of the calls. */
static void
test_many_in_one_entry(void)
{
	begin();
	put_reject(4);
	put_reject(0);
	put_reject(2);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	expect_item(0, true, 4);
	expect_item(1, true, 0);
	expect_item(2, true, 2);
	CHECK_U64(dead(), 3);
	CHECK_U64(qc_lease_by_id(m.st, 7)->nflights, 2);
	machine_end(&m);
}

/* The lease of a second message, so that two entries can be open at once. */
static void
begin_two(QcUnsettled **first, QcUnsettled **second)
{
	QcDead		other = {.lease = 8, .group = QC_DEFAULT_GROUP, .partition = 101, .position = 5,
		.attempt = 1, .side = LANE, .cause = QC_DEAD_REJECTED | (noted ? 0 : QC_DEAD_IN_FRAME)};

	begin();
	machine_push(&m, 1, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 8, 1, true), 1);
	*first = reject(30, 1);
	machine_op_dead(&m, &other, 1);
	*second = machine_log(&m, 31, false, NULL);
}

static void
test_settled_in_any_order(void)
{
	QcUnsettled *first;
	QcUnsettled *second;

	begin_two(&first, &second);
	machine_settle(&m, second, true);
	expect_item(0, false, 1);
	expect_item(1, true, 5);
	CHECK_U64(dead(), 1);
	machine_settle(&m, first, true);
	expect_item(0, true, 1);
	CHECK_U64(dead(), 2);
	machine_end(&m);
}

static void
test_checkpoint_keeps_items(void)
{
	QcUnsettled *first;
	QcUnsettled *second;
	uint64_t	seq;

	begin_two(&first, &second);
	seq = first->seq;
	machine_settle(&m, second, true);
	machine_reload(&m);
	expect_item(0, false, 1);
	expect_item(1, true, 5);
	CHECK_U64(dead(), 1);
	CHECK_U64(side()->visible, 1);

	/* the open one is still the one of its entry */
	machine_settle(&m, qc_unsettled_by_seq(m.st, seq), true);
	expect_item(0, true, 1);
	CHECK_U64(dead(), 2);

	/* a removal goes into the next checkpoint */
	qc_letters_remove(m.st, side(), 0, 1, qc_mem_alloc(&m.st->mem, QC_CLASS_PENDING));
	CHECK_U64(dead(), 1);
	machine_reload(&m);
	CHECK(!has(0) && item_at(0) == NULL);
	expect_item(1, true, 5);
	CHECK_U64(objects(), !noted ? 0 : 1);
	CHECK_U64(dead(), 1);
	machine_end(&m);
}

/* Recovery may meet the removal before it knows that the entry was committed. */
static void
test_removed_while_open(void)
{
	QcUnsettled *unsettled;
	uint64_t	seq;

	begin();
	unsettled = reject(30, 2);
	seq = unsettled->seq;
	qc_letters_remove(m.st, side(), 0, 1, qc_mem_alloc(&m.st->mem, QC_CLASS_PENDING));
	CHECK(!has(0) && item_at(0) == NULL && dead() == 0);
	machine_reload(&m);
	CHECK(!has(0) && item_at(0) == NULL && dead() == 0);
	machine_settle(&m, qc_unsettled_by_seq(m.st, seq), true);
	CHECK(!has(0) && item_at(0) == NULL);
	CHECK(machine_flight(&m, 101, 2) == NULL);
	CHECK_U64(dead(), 0);
	machine_reload(&m);
	CHECK_U64(objects(), 0);
	machine_end(&m);
}

static void
test_seek_with_stale_hint(void)
{
	QcRef		hint;

	begin();
	for (uint64_t p = 0; p < 4; p++)
		machine_settle(&m, reject(0, p), true);
	hint = QC_REF(m.st, item_at(1));
	CHECK(qc_side_seek(m.st, side(), 2, hint) == item_at(2));
	CHECK(qc_side_seek(m.st, side(), 0, hint) == item_at(0));
	qc_side_remove(m.st, item_at(1));
	CHECK(qc_side_seek(m.st, side(), 1, hint) == item_at(2));
	CHECK(qc_side_seek(m.st, side(), 4, hint) == NULL);

	/* a hint of another side queue */
	machine_partition(&m, 1, LANE + 1, "", QC_SIDE_DEAD);
	hint = QC_REF(m.st, item_at(2));
	CHECK(qc_side_seek(m.st, qc_partition_by_id(m.st, LANE + 1), 0, hint) == NULL);
	machine_end(&m);
}

/* A dropped queue's items are freed in steps. */
static void
test_drop_frees_items(void)
{
	QcQueueDrop drop = {.queue = 1};
	uint32_t	steps = 0;

	begin();
	for (uint64_t p = 0; p < 5; p++)
		machine_settle(&m, reject(0, p), true);
	machine_reload(&m);
	CHECK_U64(objects(), !noted ? 0 : 5);
	machine_op_effect(&m, QC_EFFECT_QUEUE_DROP, &drop, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	while (qc_queue_sweep(m.st, 2))
		steps++;
	CHECK(!noted || steps >= 2);
	machine_reload(&m);
	CHECK_U64(objects(), 0);
	CHECK(side() == NULL);
	CHECK(qc_queue_by_id(m.st, 1) == NULL);
	machine_end(&m);
}

/* An entry that takes dead letters at these positions out of the side queue, and pushes as many messages when it redrives. */
static QcUnsettled *
leave(uint64_t xid, bool redrive, uint64_t first, uint32_t count)
{
	QcRedrive	redriven = {.side = LANE};
	QcRedriveItem item = {.first = first, .count = count};
	QcPurgeDead purged = {.side = LANE};
	QcPurgeDeadItem range = {.first = first, .count = count};

	if (redrive)
	{
		machine_op_push(&m, 101, 1, count);
		machine_op_effect(&m, QC_EFFECT_REDRIVE, &redriven, &item, sizeof(item), 1);
	}
	else
		machine_op_effect(&m, QC_EFFECT_PURGE_DEAD, &purged, &range, sizeof(range), 1);
	return machine_log(&m, xid, false, NULL);
}

/* Letters leave when the entry is committed, and stay when it is not; over a checkpoint between. */
static void
test_leave(void)
{
	for (int way = 0; way < 8; way++)
	{
		bool		redrive = way & 1;
		bool		committed = way & 2;
		QcUnsettled *unsettled;
		uint64_t	seq;

		begin();
		for (uint64_t p = 0; p < 4; p++)
			machine_settle(&m, reject(0, p), true);
		unsettled = leave(30, redrive, 1, 2);
		seq = unsettled->seq;
		CHECK_U64(dead(), 4);
		if (way & 4)
			machine_reload(&m);
		machine_settle(&m, qc_unsettled_by_seq(m.st, seq), committed);
		CHECK_U64(dead(), committed ? 2 : 4);
		CHECK(has(1) != committed);
		CHECK(has(2) != committed);
		expect_item(0, true, 0);
		expect_item(3, true, 3);
		CHECK_U64(qc_queue_by_id(m.st, 1)->pushed, 5);
		machine_reload(&m);
		CHECK_U64(objects(), !noted ? 0 : committed ? 2 : 4);
		machine_end(&m);
	}
}

/* A replay may settle the redrive before the rejection that made the letter: it is gone all the same, and not twice there. */
static void
test_leave_before_the_decision(void)
{
	QcUnsettled *rejected;
	QcUnsettled *redriven;

	begin();
	rejected = reject(30, 2);
	redriven = leave(0, true, 0, 1);
	machine_settle(&m, redriven, true);
	CHECK(!has(0) && item_at(0) == NULL && dead() == 0);
	machine_settle(&m, rejected, true);
	CHECK(!has(0) && item_at(0) == NULL);
	CHECK_U64(dead(), 0);
	CHECK(machine_flight(&m, 101, 2) == NULL);
	machine_end(&m);
}

/* What a dead letter needs is promised before anything is logged. */
static void
test_full_memory_refuses(void)
{
	QcStatus	status;
	uint64_t	seq;

	begin();
	while (qc_mem_credit(&m.st->mem, QC_CLASS_UNSETTLED_ITEM, 1, QC_URGENCY_EMPTIES))
		continue;
	seq = m.st->seq;
	put_reject(2);
	CHECK(machine_log(&m, 0, false, &status) == NULL);
	CHECK_U64(status, QC_FULL);
	CHECK_U64(m.st->seq, seq);
	CHECK(machine_flight(&m, 101, 2) != NULL);
	CHECK_U64(qc_lease_by_id(m.st, 7)->nflights, 5);
	machine_end(&m);
}

/* A gap among the letters takes one object. Letters that leave from the front take none, even in a full memory. */
static void
test_gaps(void)
{
	uint64_t	first;
	uint64_t	end;
	QcPurgeDead purge = {.side = LANE};
	QcPurgeDeadItem middle = {.first = 3, .count = 1};
	QcStatus	status;

	begin();
	for (uint64_t p = 0; p < 5; p++)
		machine_settle(&m, reject(0, p), true);
	machine_settle(&m, leave(30, false, 1, 1), true);
	CHECK_U64(ranges(), 1);
	CHECK(qc_letters_next(m.st, side(), 0, &first, &end) && first == 0 && end == 1);
	CHECK(qc_letters_next(m.st, side(), 1, &first, &end) && first == 2 && end == 5);
	while (qc_mem_credit(&m.st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_LAST_RESORT))
		continue;
	machine_op_effect(&m, QC_EFFECT_PURGE_DEAD, &purge, &middle, sizeof(middle), 1);
	CHECK(machine_log(&m, 31, false, &status) == NULL && status == QC_FULL);
	machine_settle(&m, leave(32, false, 0, 4), true);
	CHECK(dead() == 1 && has(4) && side()->start == 4);
	CHECK_U64(ranges(), 0);
	machine_end(&m);
}

/* Return the value in the stored row of the side queue, or of one of its notes. */
static uint8_t *
stored_row(uint8_t kind, uint64_t position)
{
	for (Row *row = m.rows.rows; row < m.rows.rows + m.rows.count; row++)
	{
		if (row->key[0] == kind && qc_row_id(row->key + 1) == LANE &&
			(kind == QC_ROW_PARTITION || qc_row_id(row->key + 9) == position))
			return row->key + row->key_len;
	}
	return NULL;
}

/* Version 1.0 had no ranges for removed letters, and kept the state of an entry in its notes. */
static void
test_rows_of_version_1_0(void)
{
	QcUnsettled *open;
	uint64_t	seq;

	begin();
	for (uint64_t p = 0; p < 3; p++)
		machine_settle(&m, reject(0, p), true);
	put_reject(3);
	open = reject(30, 4);
	seq = open->seq;
	qc_side_remove(m.st, item_at(0));
	qc_side_remove(m.st, item_at(2));
	qc_queue_by_id(m.st, 1)->dead = 1;
	rows_take(&m.rows, m.st);
	CHECK_U64(stored_row(QC_ROW_PARTITION, 0)[0], QC_ROW_VERSION_1_1);
	stored_row(QC_ROW_PARTITION, 0)[0] = QC_ROW_VERSION;
	stored_row(QC_ROW_SIDE_ITEM, 3)[1] = QC_SIDE_ITEM_GONE;
	stored_row(QC_ROW_SIDE_ITEM, 4)[1] = QC_SIDE_ITEM_UNSETTLED;
	machine_load(&m);
	CHECK(!has(0) && has(1) && !has(2) && !has(3) && !has(4) && side()->visible == 1);
	machine_reload(&m);
	CHECK_U64(stored_row(QC_ROW_PARTITION, 0)[0], QC_ROW_VERSION_1_1);
	CHECK_U64(objects(), 2);
	machine_settle(&m, qc_unsettled_by_seq(m.st, seq), true);
	expect_item(1, true, 1);
	expect_item(4, true, 4);
	CHECK(!has(0) && !has(2) && !has(3) && dead() == 2 && side()->visible == 2);
	machine_end(&m);
}

static void
run_for_both_kinds(void)
{
	UNIT_RUN(test_reject_counts_when_settled);
	UNIT_RUN(test_aborted_reject_leaves_nothing);
	UNIT_RUN(test_many_in_one_entry);
	UNIT_RUN(test_settled_in_any_order);
	UNIT_RUN(test_checkpoint_keeps_items);
	UNIT_RUN(test_removed_while_open);
	UNIT_RUN(test_drop_frees_items);
	UNIT_RUN(test_leave);
	UNIT_RUN(test_leave_before_the_decision);
	UNIT_RUN(test_full_memory_refuses);
}

int
main(void)
{
	run_for_both_kinds();
	UNIT_RUN(test_gaps);
	noted = true;
	run_for_both_kinds();
	UNIT_RUN(test_seek_with_stale_hint);
	UNIT_RUN(test_rows_of_version_1_0);
	return unit_end();
}
