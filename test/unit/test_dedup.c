/*
 * test_dedup.c
 *		Dedup ids in memory (core/state/dedup.h, core/dedup/lookup.h): claims, their entries' fate, the window, queues that go away.
 */
#include "machine.h"

#include <string.h>

#include "core/dedup/lookup.h"
#include "core/delivery/retain.h"
#include "core/state/clock.h"
#include "core/state/range.h"
#include "unit.h"

#define WINDOW	INT64_C(3600000000)
#define DAY		(24 * WINDOW)
#define Q1_PARTITION 101
#define CLAIMS_MAX 4096			/* that fit the machine's dedup memory */

static Machine m;
static const QcDedupClaimant pusher = {.pid = 7, .term = QC_DEDUP_FOR_SUBTRANSACTION, .transaction = 900};
static QcDedupClaimant other;

static QcDedupKey
key_of(uint64_t partition, uint32_t n)
{
	uint8_t		hash[QC_HASH_SIZE] = {0};

	memcpy(hash, &n, sizeof(n));
	return qc_dedup_key(m.st, partition, hash);
}

static QcDedupTwin
find(uint64_t partition, uint32_t n)
{
	QcDedupFiles files = {.st = m.st};
	QcDedupTwin twin;

	CHECK_U64(qc_dedup_find(&files, key_of(partition, n), 0, m.now, WINDOW, NULL, &twin, &m.err), QC_OK);
	return twin;
}

/* Give the newest operation the dedup id n, and a message id that was made at this time. */
static void
give_id(uint32_t n, int64_t made)
{
	QcOp	   *op = &m.ops[m.nops - 1];
	uint8_t    *id = (uint8_t *) (uintptr_t) op->frames + 5;

	op->dedup = true;
	memset((void *) (uintptr_t) op->hashes, 0, QC_HASH_SIZE);
	memcpy((void *) (uintptr_t) op->hashes, &n, sizeof(n));
	for (int i = 0; i < 6; i++)
		id[i] = (uint8_t) (made / 1000 >> (40 - 8 * i));
}

/* Push one message in an entry that stays open. */
static QcUnsettled *
push(uint64_t queue, uint32_t n)
{
	machine_op_push(&m, 100 + queue, queue, 1);
	give_id(n, m.now);
	return machine_log(&m, 77, false, NULL);
}

/* Let retention remove all messages of a queue, so that only the window holds their ids. */
static void
finish_all(uint64_t queue)
{
	QcPartition *partition = qc_partition_by_id(m.st, 100 + queue);

	qc_retain_below(m.st, partition, partition->stable);
}

static void
push_finished(uint64_t queue, uint32_t n)
{
	machine_settle(&m, push(queue, n), true);
	finish_all(queue);
}

static void
begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	machine_queue(&m, 2, NULL);
}

static void
test_claim(void)
{
	begin();
	CHECK(qc_dedup_claim(m.st, key_of(Q1_PARTITION, 1), pusher));
	CHECK(qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, 1), 8, &other));
	CHECK(other.pid == 7 && other.term == QC_DEDUP_FOR_SUBTRANSACTION && other.transaction == 900);
	CHECK(!qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, 1), 7, &other));
	CHECK(!qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, 2), 8, &other));
	CHECK(!qc_dedup_is_claimed(m.st, 2, key_of(102, 1), 8, &other));
	qc_dedup_unclaim(m.st, key_of(Q1_PARTITION, 1), 8);
	CHECK(qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, 1), 8, &other));
	qc_dedup_unclaim(m.st, key_of(Q1_PARTITION, 1), 7);
	CHECK(!qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, 1), 8, &other));
	machine_end(&m);
}

/* Without memory for claims, a whole queue can still be claimed, and the others are not. */
static void
test_claim_queue(void)
{
	uint32_t	n = 0;

	begin();
	while (qc_dedup_claim(m.st, key_of(Q1_PARTITION, n), pusher))
		n++;
	CHECK_U64(n, CLAIMS_MAX);
	qc_dedup_claim_queue(m.st, 1, 7);
	CHECK(qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, n), 8, &other));
	CHECK_U64(other.term, QC_DEDUP_FOR_COMMIT);
	CHECK(!qc_dedup_is_claimed(m.st, 2, key_of(102, n), 8, &other));
	qc_dedup_unclaim_queues(m.st, 7);
	CHECK(!qc_dedup_is_claimed(m.st, 1, key_of(Q1_PARTITION, n), 8, &other));
	machine_end(&m);
}

/* Each entry decides its own ids, also while an earlier one of the partition is open. */
static void
test_fate(void)
{
	QcUnsettled *open[3];

	begin();
	for (uint32_t n = 0; n < 3; n++)
		open[n] = push(1, n);
	CHECK_U64(find(Q1_PARTITION, 0).verdict, QC_DEDUP_UNSETTLED);
	CHECK_U64(find(Q1_PARTITION, 0).seq, open[0]->seq);
	CHECK_U64(find(102, 0).verdict, QC_DEDUP_VOID);
	machine_settle(&m, open[1], false);
	machine_settle(&m, open[2], true);
	CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_TAKEN);
	CHECK_U64(find(Q1_PARTITION, 2).cell.position, 2);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);

	/* A spill does not search for the entry of a cell that is not stable. */
	CHECK(!qc_dedup_is_void(m.st, &qc_dedup_slot(m.st, 2)->cell, 2, m.now));
	machine_settle(&m, open[0], true);
	CHECK_U64(find(Q1_PARTITION, 0).verdict, QC_DEDUP_TAKEN);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	CHECK(qc_dedup_is_void(m.st, &qc_dedup_slot(m.st, 2)->cell, 2, m.now));
	CHECK_U64(qc_queue_by_id(m.st, 1)->last_dedup, m.now);

	/* Retention keeps an id, and a cancel frees it. */
	qc_retain_undo(m.st, qc_partition_by_id(m.st, Q1_PARTITION), 2, false);
	qc_retain_below(m.st, qc_partition_by_id(m.st, Q1_PARTITION), 3);
	CHECK_U64(find(Q1_PARTITION, 0).verdict, QC_DEDUP_TAKEN);
	CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_VOID);
	machine_end(&m);
}

static void
test_window(void)
{
	begin();
	push_finished(1, 1);
	machine_go_on(&m, WINDOW - 1);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_TAKEN);
	machine_go_on(&m, 1);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	push_finished(1, 1);
	CHECK_U64(find(Q1_PARTITION, 1).cell.pushed_at, m.now);
	machine_end(&m);
}

/* Beyond the window, an id counts while its message is unfinished, unless deduplication is off. */
static void
test_lingering(void)
{
	QcOptions  *options;

	begin();
	options = &qc_queue_by_id(m.st, 1)->options;
	machine_settle(&m, push(1, 1), true);
	CHECK(!find(Q1_PARTITION, 1).lingers);
	machine_go_on(&m, DAY);
	options->value[QC_OPT_DEDUP_SINCE] = m.now;
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_TAKEN);
	CHECK(find(Q1_PARTITION, 1).lingers);
	CHECK(!qc_dedup_is_void(m.st, &qc_dedup_slot(m.st, 1)->cell, 1, m.now));
	options->value[QC_OPT_DEDUP_WINDOW] = 0;
	CHECK(qc_dedup_is_void(m.st, &qc_dedup_slot(m.st, 1)->cell, 1, m.now));
	options->value[QC_OPT_DEDUP_WINDOW] = WINDOW;
	finish_all(1);
	CHECK(find(Q1_PARTITION, 1).met_void);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	machine_end(&m);
}

/* A second lookup finds the unfinished message behind those that are finished or passed. */
static void
test_unfinished(void)
{
	QcDedupFiles files;
	QcDedupPassed passed = {0};
	QcDedupTwin twin;

	begin();
	files = (QcDedupFiles) {.st = m.st};
	for (int i = 0; i < 3; i++)
	{
		machine_go_on(&m, 1000);
		machine_settle(&m, push(1, 1), true);
		if (i == 0)
			finish_all(1);
	}
	for (uint64_t position = 2; position > 0; position--)
	{
		CHECK_U64(qc_dedup_find(&files, key_of(Q1_PARTITION, 1), 0, m.now, WINDOW, &passed, &twin, &m.err), QC_OK);
		CHECK_U64(twin.verdict, QC_DEDUP_TAKEN);
		CHECK_U64(twin.cell.position, position);
		memcpy(passed.ids[passed.count++], twin.cell.id, QC_ID_SIZE);
	}
	CHECK_U64(qc_dedup_find(&files, key_of(Q1_PARTITION, 1), 0, m.now, WINDOW, &passed, &twin, &m.err), QC_OK);
	CHECK_U64(twin.verdict, QC_DEDUP_VOID);
	CHECK_U64(find(Q1_PARTITION, 1).cell.position, 2);
	machine_end(&m);
}

/* What had left the window when that was made longer stays forgotten, of this queue alone. */
static void
test_longer(void)
{
	begin();
	push_finished(1, 1);
	push_finished(2, 1);
	machine_go_on(&m, 10000);
	push_finished(1, 2);
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_DEDUP_SINCE] = m.now;
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_TAKEN);
	CHECK_U64(find(102, 1).verdict, QC_DEDUP_TAKEN);
	machine_end(&m);
}

/* The caller's window can shorten the queue's, but not lengthen it. */
static void
test_window_of_caller(void)
{
	begin();
	push_finished(1, 1);
	machine_go_on(&m, WINDOW / 2);
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_DEDUP_WINDOW] = WINDOW / 2;
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_DEDUP_WINDOW] = DAY;
	push_finished(1, 2);
	machine_go_on(&m, WINDOW);
	CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_VOID);
	machine_end(&m);
}

/* While an entry that may lengthen the window is unsettled, a rolled-back push stays known as such. */
static void
test_longer_unsettled(void)
{
	QcPartition *partition;

	begin();
	partition = qc_partition_by_id(m.st, Q1_PARTITION);
	machine_settle(&m, push(1, 1), false);
	qc_retain_below(m.st, partition, 1);
	machine_go_on(&m, 2 * WINDOW);
	machine_push(&m, 2, 102, 1);
	for (uint32_t nalters = 2; nalters-- > 0;)
	{
		qc_queue_by_id(m.st, 1)->nalters = nalters;
		qc_range_trim(m.st, partition);
		CHECK_U64(qc_range_undone(m.st, partition, 0), nalters);
	}
	machine_end(&m);
}

static void
set_clock(int64_t by)
{
	m.now += by;
	qc_clock_look(m.st, m.now, m.monotonic);
}

/*
 * Ids keep their age over one or two steps of the clock, whether or not entries are logged around
 * them. Id 1 is a day old, id 2 half a window, and id 3 is pushed after the steps.
 */
static void
test_clock_steps(void)
{
	static const int64_t steps[][2] = {{WINDOW / 30, 0}, {3650 * DAY, 0}, {-2 * WINDOW, 0}, {-DAY, 0}, {-2 * DAY, 0},
		{3650 * DAY, -3650 * DAY}, {-3650 * DAY, 3650 * DAY}, {WINDOW / 30, -DAY}, {3650 * DAY, -3650 * DAY - WINDOW}};

	for (size_t i = 0; i < 2 * sizeof(steps) / sizeof(steps[0]); i++)
	{
		bool		busy = i % 2 == 1;

		begin();
		push_finished(1, 1);
		machine_go_on(&m, DAY - WINDOW / 2);
		if (busy)
			push_finished(1, 2);
		machine_go_on(&m, WINDOW / 2);
		for (int s = 0; s < 2; s++)
		{
			set_clock(steps[i / 2][s]);
			if (busy)
				machine_push(&m, 2, 102, 1);
		}
		CHECK(qc_dedup_is_void(m.st, &qc_dedup_slot(m.st, 1)->cell, 1, m.now));
		CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
		push_finished(1, 3);
		machine_go_on(&m, WINDOW / 2 - 1);
		CHECK_U64(find(Q1_PARTITION, 2).verdict, busy ? QC_DEDUP_TAKEN : QC_DEDUP_VOID);
		machine_go_on(&m, 1);
		CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_VOID);
		CHECK_U64(find(Q1_PARTITION, 3).verdict, QC_DEDUP_TAKEN);
		machine_go_on(&m, WINDOW / 2);
		CHECK_U64(find(Q1_PARTITION, 3).verdict, QC_DEDUP_VOID);
		machine_end(&m);
	}
}

/* Ids keep their age over many steps back, with pushes between them. Beyond the known steps they expire early, never late. */
static void
test_many_steps_back(void)
{
	for (uint32_t steps = 2; steps <= QC_DEDUP_STEPS + 3; steps++)
	{
		begin();
		push_finished(1, 100);
		machine_go_on(&m, WINDOW);
		for (uint32_t n = 0; n < steps; n++)
		{
			push_finished(1, n);
			machine_go_on(&m, 1000);
			set_clock(-WINDOW / 20);
		}
		machine_push(&m, 2, 102, 1);
		CHECK(qc_dedup_is_void(m.st, &qc_dedup_slot(m.st, 1)->cell, 1, m.now));
		machine_go_on(&m, WINDOW - (steps + 1) * 1000);
		for (uint32_t n = 0; n < steps; n++)
		{
			machine_go_on(&m, 999);
			if (n == 0 || n + QC_DEDUP_STEPS > steps)
				CHECK_U64(find(Q1_PARTITION, n).verdict, QC_DEDUP_TAKEN);
			machine_go_on(&m, 1);
			CHECK_U64(find(Q1_PARTITION, n).verdict, QC_DEDUP_VOID);
		}
		machine_end(&m);
	}
}

/* An id that was pushed while the clock was far behind has its whole window. One that was forgotten stays so. */
static void
test_clock_behind(void)
{
	begin();
	set_clock(-3650 * DAY);
	push_finished(1, 1);
	machine_go_on(&m, 10000);
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_DEDUP_SINCE] = m.now;
	push_finished(1, 2);
	set_clock(3650 * DAY);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	machine_go_on(&m, WINDOW - 1);
	CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_TAKEN);
	machine_go_on(&m, 1);
	CHECK_U64(find(Q1_PARTITION, 2).verdict, QC_DEDUP_VOID);
	machine_end(&m);
}

static void
test_drop(void)
{
	QcQueueDrop drop = {.queue = 1};

	begin();
	push_finished(1, 0);
	push_finished(2, 0);
	machine_op_effect(&m, QC_EFFECT_QUEUE_DROP, &drop, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
	CHECK_U64(find(Q1_PARTITION, 0).verdict, QC_DEDUP_VOID);
	CHECK_U64(find(102, 0).verdict, QC_DEDUP_TAKEN);
	machine_end(&m);
}

/* The window counts from the push, however much later the entry, or a copy, is logged. */
static void
test_late_copy(void)
{
	QcUnsettled *open;

	begin();
	machine_go_on(&m, WINDOW / 2);
	machine_op_push(&m, Q1_PARTITION, 1, 1);
	give_id(1, m.now - WINDOW / 2);
	m.ops[0].moved = true;
	open = machine_log(&m, 77, false, NULL);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_UNSETTLED);
	machine_settle(&m, open, true);
	finish_all(1);
	machine_go_on(&m, WINDOW / 2 - 1);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_TAKEN);
	machine_go_on(&m, 1);
	CHECK_U64(find(Q1_PARTITION, 1).verdict, QC_DEDUP_VOID);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_claim);
	UNIT_RUN(test_claim_queue);
	UNIT_RUN(test_fate);
	UNIT_RUN(test_window);
	UNIT_RUN(test_lingering);
	UNIT_RUN(test_unfinished);
	UNIT_RUN(test_longer);
	UNIT_RUN(test_window_of_caller);
	UNIT_RUN(test_longer_unsettled);
	UNIT_RUN(test_clock_steps);
	UNIT_RUN(test_many_steps_back);
	UNIT_RUN(test_clock_behind);
	UNIT_RUN(test_drop);
	UNIT_RUN(test_late_copy);
	return unit_end();
}
