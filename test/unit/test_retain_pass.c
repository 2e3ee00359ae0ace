/*
 * test_retain_pass.c
 *		Retention's walk over all partitions: its steps, the limits of age and bytes, and idle partitions.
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

/* ---- the walk ---- */

static QcRetainStep step;

/* Log what the noted partitions lose; returns the number of effects. */
static uint32_t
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
	CHECK_U64(qc_plan_credit(m.st, m.ring, &small.plan, 64u << 20, &lack, &extend, &m.err), QC_OK);
	w = qc_plan_small_writer(&small);
	effects = qc_retain_put(m.st, &step, &w);
	CHECK(!w.full);
	if (effects == 0)
	{
		qc_plan_uncredit(m.st, &small.plan);
		return 0;
	}
	qc_plan_small_done(&small, &w, effects);
	qc_plan_sequence(m.st, m.ring, &small.plan, 64u << 20, m.now, m.monotonic);
	return effects;
}

/* Look at everything once; returns how many partitions were noted, of the last step. */
static uint32_t
look(void)
{
	step.now = m.now;
	qc_retain_begin(m.st);
	while (qc_retain_look(m.st, &step))
		CHECK(step.looked <= QC_RETAIN_LOOK && step.n <= QC_RETAIN_STEP);
	return step.n;
}

static void
begin_with(QcOption option, int64_t value)
{
	QcOptions	options;

	qc_options_default(&options);
	options.set = 1u << option;
	options.value[option] = value;
	machine_begin(&m);
	m.now = 1000 * QC_DAY;
	m.st->clock.running = 0;
	machine_queue(&m, 1, &options);
}

/* A walk in steps sees every partition once, those of several queues, and goes on when the next one is freed meanwhile. */
static void
test_walk_in_steps(void)
{
	uint32_t	noted = 0;
	uint32_t	budget = 1000;
	bool		more = true;

	retaining_begin();
	machine_queue(&m, 2, NULL);
	for (uint64_t i = 0; i < 1200; i++)
	{
		char		name[20];

		(void) snprintf(name, sizeof(name), "p%u", (unsigned) i);
		machine_partition(&m, 1 + i % 2, 1000 + i, name, QC_SIDE_NONE);
		machine_push(&m, 1 + i % 2, 1000 + i, 1);
		CHECK_U64(machine_pop(&m, 1 + i % 2, 1000 + i, 5000 + i, 1, true), 1);
		if (i % 3 == 0)
			machine_ack(&m, 5000 + i, 1000 + i, 0, 1);
	}
	qc_retain_begin(m.st);
	step.now = m.now;
	while (more)
	{
		more = qc_retain_look(m.st, &step);
		CHECK(step.looked <= QC_RETAIN_LOOK && step.n <= QC_RETAIN_STEP);
		noted += step.n;
		CHECK_U64(put() > 0, step.n > 0);
		if (m.st->retain_partition != 0)
			(void) qc_partition_free(m.st, QC_AT(m.st, QcPartition, m.st->retain_partition), &budget);
	}
	CHECK(noted > 380 && noted <= 400);
	CHECK_U64(look(), 0);
	retaining_end();
}

/* An age that is enforced: what the search found, and what is too young for one. */
static void
test_ages(void)
{
	begin_with(QC_OPT_RETENTION, QC_HOUR);
	machine_push(&m, 1, 101, 4);
	machine_go_on(&m, QC_HOUR / 2);
	machine_push(&m, 1, 101, 3);
	CHECK_U64(look(), 0);
	CHECK(step.aged);

	/* a 32nd of the age is waited for */
	machine_go_on(&m, QC_HOUR / 2 + QC_HOUR / 40);
	CHECK_U64(look(), 0);
	machine_go_on(&m, QC_HOUR / 40);
	CHECK_U64(look(), 1);
	CHECK(step.notes[0].any.search);
	CHECK_U64(step.notes[0].low, 0);
	CHECK_U64(step.notes[0].high, 7);

	/* it was not found */
	CHECK_U64(put(), 0);
	CHECK_U64(look(), 1);
	step.notes[0].any.found = true;
	step.notes[0].any.position = 4;
	step.notes[0].any.at = m.now - QC_HOUR / 2 - QC_HOUR / 20;
	CHECK_U64(put(), 1);
	CHECK_U64(partition_of(101)->start, 4);
	CHECK_U64(queue_of(1)->unread, 4);
	CHECK_U64(step.nreports, 1);
	CHECK_U64(step.reports[0].unread, 4);
	CHECK_U64(look(), 0);

	/* all of it is older: no search */
	machine_go_on(&m, 2 * QC_HOUR);
	CHECK_U64(look(), 1);
	CHECK(!step.notes[0].any.search);
	CHECK_U64(put(), 1);
	CHECK_U64(partition_of(101)->start, 7);

	/* the next message is as old as itself */
	machine_push(&m, 1, 101, 1);
	machine_go_on(&m, QC_HOUR / 2);
	CHECK_U64(look(), 0);
	retaining_end();
}

/* A push between the look and the entry makes the partition younger: nothing goes that was not searched for. */
static void
test_judged_again(void)
{
	begin_with(QC_OPT_RETENTION, QC_HOUR);
	machine_push(&m, 1, 101, 4);
	machine_go_on(&m, 2 * QC_HOUR);
	CHECK_U64(look(), 1);
	machine_push(&m, 1, 101, 1);
	CHECK_U64(put(), 0);
	CHECK_U64(partition_of(101)->start, 0);
	retaining_end();
}

static void
test_bytes(void)
{
	begin_with(QC_OPT_RETENTION_BYTES, 300);
	machine_push(&m, 1, 101, 3);
	CHECK(qc_volume_kept(queue_of(1)) < 300);
	CHECK_U64(look(), 0);
	CHECK_U64(step.nfull, 0);
	machine_go_on(&m, QC_SECOND);
	machine_push(&m, 1, 101, 3);
	CHECK(qc_volume_kept(queue_of(1)) > 300);
	CHECK_U64(look(), 0);
	CHECK_U64(step.nfull, 1);
	CHECK_U64(step.full[0], 1);
	qc_retain_bytes(m.st, queue_of(1), &(QcRetainCount) {queue_of(1)->last_push, 6, 3, m.now, 0, 200});
	CHECK_U64(look(), 1);
	CHECK_U64(step.nfull, 0);
	step.notes[0].any.found = true;
	step.notes[0].any.position = 3;
	step.notes[0].any.at = m.now;
	CHECK_U64(put(), 1);
	CHECK_U64(partition_of(101)->start, 3);
	CHECK_U64(qc_volume_kept(queue_of(1)), 200);
	expect_stored();
	CHECK_U64(qc_volume_kept(queue_of(1)), 200);
	retaining_end();
}

/* The cut stands still, so waiting for a 32nd of its age would keep a short burst for ever. */
static void
test_bytes_of_a_burst(void)
{
	for (int with_age = 0; with_age < 2; with_age++)
	{
		int64_t		cut;

		begin_with(QC_OPT_RETENTION_BYTES, 300);
		machine_push(&m, 1, 101, 3);
		machine_go_on(&m, QC_SECOND);
		cut = m.now;
		machine_push(&m, 1, 101, 3);
		machine_go_on(&m, QC_SECOND);
		machine_push(&m, 1, 101, 1);
		machine_go_on(&m, QC_HOUR);

		/* The limit of age is later than the cut, but would still wait. */
		if (with_age)
			queue_of(1)->options.value[QC_OPT_RETENTION] = QC_HOUR + QC_SECOND / 2;
		CHECK_U64(look(), 0);
		qc_retain_bytes(m.st, queue_of(1), &(QcRetainCount) {queue_of(1)->last_push, 7, 3, cut, 0, 200});
		CHECK_U64(look(), 1);
		CHECK(step.notes[0].any.search);
		step.notes[0].any.found = true;
		step.notes[0].any.position = with_age ? 6 : 3;
		step.notes[0].any.at = with_age ? cut + QC_SECOND : cut;
		CHECK_U64(put(), 1);
		CHECK_U64(partition_of(101)->start, with_age ? 6 : 3);
		CHECK_U64(look(), 0);
		machine_end(&m);
	}
}

/* ---- partitions ---- */

static void
consume(uint64_t id, uint64_t lease)
{
	uint64_t	first = partition_of(id)->start;
	uint32_t	n = machine_pop(&m, 1, id, lease, 64, true);

	machine_ack(&m, lease, id, first, n);
	remove_below(id, first + n, 0);
}

static void
begin_idle(void)
{
	begin_with(QC_OPT_PARTITION_IDLE, QC_HOUR);
	machine_partition(&m, 1, 300, "p", QC_SIDE_NONE);
	machine_push(&m, 1, 300, 2);
	machine_go_on(&m, QC_HOUR);
	consume(300, 7);
}

/* Two walks: an empty partition is noted first, and goes when it has been so for a while. */
static void
test_idle_partition_goes(void)
{
	begin_idle();
	CHECK_U64(look(), 0);
	machine_go_on(&m, QC_SECOND);
	CHECK_U64(look(), 0);
	CHECK_U64(look(), 1);
	CHECK(step.notes[0].drop);
	CHECK_U64(put(), 1);
	CHECK_U64(step.ndropped, 1);
	CHECK(partition_of(300) == NULL);
	CHECK(qc_partition_by_name(m.st, queue_of(1), "p", 1) == NULL);
	CHECK_U64(queue_of(1)->npartitions, 1);
	expect_stored();
	CHECK(partition_of(300) == NULL);

	/* the default partition stays */
	machine_go_on(&m, QC_DAY);
	CHECK_U64(look() + look(), 0);
	/* positions of the name go on, for others as well */
	machine_partition(&m, 1, 301, "p", QC_SIDE_NONE);
	machine_push(&m, 1, 301, 3);
	machine_partition(&m, 1, 302, "q", QC_SIDE_NONE);
	CHECK_U64(partition_of(301)->next, 5);
	CHECK_U64(partition_of(302)->next, 2);
	expect_stored();
	CHECK_U64(partition_of(301)->start, 2);
	CHECK_U64(queue_of(1)->first_position, 2);
	consume(301, 8);
	CHECK_U64(partition_of(301)->start, 5);
	retaining_end();
}

/* An idle partition loses the ranges that dedup needed before the entry that drops it. */
static void
test_idle_partition_with_ranges(void)
{
	begin_idle();
	machine_push(&m, 1, 300, 2000);
	queue_of(1)->last_dedup = m.now;
	for (uint64_t p = 2; p < 2002; p += 2)
		qc_retain_undo(m.st, partition_of(300), p, false);
	remove_below(300, 2002, 1000);
	CHECK_U64(look(), 0);
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 1000);
	machine_go_on(&m, 10 * QC_DAY);
	CHECK_U64(look() + look(), 1);
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 0);
	CHECK_U64(put(), 1);
	CHECK(partition_of(300) == NULL);
	retaining_end();
}

/* What keeps a partition. */
static void
test_what_keeps_a_partition(void)
{
	QcDead		dead = {.group = QC_DEFAULT_GROUP, .partition = 300, .position = 2, .attempt = 1,
		.side = 400, .cause = QC_DEAD_REJECTED};
	QcPurgeDead purged = {.side = 400};
	QcPurgeDeadItem range = {.first = 0, .count = 1};
	QcUnsettled *unsettled;

	begin_idle();
	machine_go_on(&m, QC_SECOND);
	CHECK_U64(look() + look(), 1);

	/* a push, between the look and the entry or before */
	machine_push(&m, 1, 300, 1);
	CHECK_U64(put(), 0);
	CHECK(partition_of(300) != NULL);
	machine_go_on(&m, QC_HOUR + 1);
	CHECK_U64(machine_pop(&m, 1, 300, 8, 1, true), 1);
	CHECK_U64(look() + look(), 0);

	/* the note of its dead letter */
	machine_partition(&m, 1, 400, "", QC_SIDE_DEAD);
	dead.lease = 8;
	machine_op_dead(&m, &dead, 1);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	remove_below(300, 3, 0);
	CHECK(qc_side_may_aim_at(m.st, partition_of(300)));
	CHECK_U64(look() + look(), 0);
	machine_reload(&m);
	CHECK(qc_side_may_aim_at(m.st, partition_of(300)));
	machine_op_effect(&m, QC_EFFECT_PURGE_DEAD, &purged, &range, sizeof(range), 1);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	CHECK(!qc_side_may_aim_at(m.st, partition_of(300)));

	/* a dedup id within its window */
	queue_of(1)->last_dedup = m.now;
	partition_of(300)->last_push = m.now - QC_HOUR / 2;
	CHECK_U64(look() + look(), 0);
	machine_go_on(&m, QC_HOUR);

	/* an entry whose decision is not in the log */
	machine_op_push(&m, 101, 1, 1);
	unsettled = machine_log(&m, 60, false, NULL);
	CHECK_U64(look() + look(), 0);
	machine_settle(&m, unsettled, true);
	CHECK_U64(look(), 0);
	qc_unsettled_forget(m.st, unsettled);
	CHECK_U64(look(), 1);
	CHECK_U64(put(), 1);
	CHECK(partition_of(300) == NULL);
	retaining_end();
}

/* Made by a push that was rolled back: it does not wait for partition_idle, but for a large transaction to end. */
static void
test_partition_never_used(void)
{
	begin_with(QC_OPT_PARTITION_IDLE, QC_FOREVER);
	machine_partition(&m, 1, 300, "p", QC_SIDE_NONE);
	step.spares_new = true;
	CHECK_U64(look() + look(), 0);
	step.spares_new = false;
	CHECK_U64(look() + look(), 1);
	CHECK_U64(put(), 1);
	CHECK(partition_of(300) == NULL);
	retaining_end();
}

/* Whoever comes too late with what he staged is told to try again. */
static void
test_staged_for_a_partition_that_goes(void)
{
	QcSeek		seek = {.mode = QC_SEEK_SET, .queue = 1, .group = QC_DEFAULT_GROUP};
	QcSeekItem	place = {.partition = 300, .position = 0};
	QcStatus	status;

	begin_idle();
	machine_partition(&m, 1, 500, "", QC_SIDE_DELAY);
	machine_go_on(&m, QC_SECOND);
	CHECK_U64(look() + look(), 1);
	CHECK_U64(put(), 1);
	machine_op_push(&m, 300, 1, 1);
	(void) machine_log(&m, 0, false, &status);
	CHECK_U64(status, QC_RETRY);
	machine_op_delay(&m, 500, 1, 1, 300, m.now + QC_HOUR);
	(void) machine_log(&m, 0, false, &status);
	CHECK_U64(status, QC_RETRY);
	machine_op_effect(&m, QC_EFFECT_SEEK, &seek, &place, sizeof(place), 1);
	machine_settle(&m, machine_log(&m, 61, false, NULL), true);
	retaining_end();
}

/* A push that came during a count is not taken for counted. */
static void
test_push_during_a_count(void)
{
	QcRetainCount count = {.messages = 3};

	begin_with(QC_OPT_RETENTION_BYTES, 300);
	machine_push(&m, 1, 101, 3);
	count.last_push = queue_of(1)->last_push;
	count.bytes = qc_volume_kept(queue_of(1));
	machine_go_on(&m, QC_SECOND);
	machine_push(&m, 1, 101, 3);
	qc_retain_bytes(m.st, queue_of(1), &count);
	CHECK_U64(look(), 0);
	CHECK_U64(step.nfull, 1);
	retaining_end();
}

/* The cut of retention_bytes ends when the clock is set back, even if the next walk comes after the time of the cut. */
static void
test_cut_and_clock(void)
{
	for (int later = 0; later < 2; later++)
	{
		begin_with(QC_OPT_RETENTION_BYTES, 300);
		machine_push(&m, 1, 101, 3);
		machine_go_on(&m, QC_SECOND);
		CHECK_U64(look(), 0);
		qc_retain_bytes(m.st, queue_of(1), &(QcRetainCount) {queue_of(1)->last_push, 3, 3, m.now, 0, 0});
		CHECK_U64(look(), 1);
		m.now -= 10 * QC_SECOND;
		if (later)
		{
			machine_push(&m, 1, 101, 1);
			machine_go_on(&m, 20 * QC_SECOND);
		}
		CHECK_U64(look(), 0);
		machine_end(&m);
	}
}

/* The sweep of a dropped group logs nothing, but can leave sleepers that have messages to remove. */
static void
test_walks_go_on_during_a_sweep(void)
{
	QcGroupCreate create = {.queue = 1, .name = {(const uint8_t *) "g", 1}};
	QcGroupDrop drop = {.queue = 1};

	begin_with(QC_OPT_RETENTION, QC_FOREVER);
	drop.group = create.group = qc_queue_by_id(m.st, 1)->next_group;
	machine_op_effect(&m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 61, false, NULL), true);
	machine_op_effect(&m, QC_EFFECT_GROUP_DROP, &drop, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 62, false, NULL), true);
	CHECK(look() == 0 && step.aged);
	CHECK(!qc_group_sweep(m.st, 100));
	CHECK(look() == 0 && !step.aged);
	retaining_end();
}

int
main(void)
{
	UNIT_RUN(test_walk_in_steps);
	UNIT_RUN(test_ages);
	UNIT_RUN(test_judged_again);
	UNIT_RUN(test_bytes);
	UNIT_RUN(test_bytes_of_a_burst);
	UNIT_RUN(test_push_during_a_count);
	UNIT_RUN(test_cut_and_clock);
	UNIT_RUN(test_idle_partition_goes);
	UNIT_RUN(test_idle_partition_with_ranges);
	UNIT_RUN(test_what_keeps_a_partition);
	UNIT_RUN(test_partition_never_used);
	UNIT_RUN(test_staged_for_a_partition_that_goes);
	UNIT_RUN(test_walks_go_on_during_a_sweep);
	return unit_end();
}
