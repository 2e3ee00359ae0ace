/*
 * test_walk.c
 *		Walks that span several holds of the state lock (core/state/walk.h), and their users.
 */
#include "machine.h"

#include "core/apply/sweep.h"
#include "core/delivery/delay.h"
#include "core/delivery/due.h"
#include "core/delivery/standing.h"
#include "core/state/index.h"
#include "core/state/log.h"
#include "core/state/walk.h"
#include "unit.h"
#include "in_one_go.h"

#define HOUR	INT64_C(3600000000)

static Machine m;

static void
drop_queue(uint64_t id)
{
	QcQueueDrop drop = {.queue = id};

	machine_op_effect(&m, QC_EFFECT_QUEUE_DROP, &drop, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	(void) qc_queue_sweep(m.st, 1000);
	CHECK(qc_queue_by_id(m.st, id) == NULL);
}

/* Queues come in id order, whatever the order of their commits, and also after one that is gone. */
static void
test_order(void)
{
	machine_begin(&m);
	machine_queue(&m, 3, NULL);
	machine_queue(&m, 1, NULL);
	machine_queue(&m, 2, NULL);
	for (uint64_t after = 0; after < 3; after++)
		CHECK_U64(qc_queue_after(m.st, after)->id, after + 1);
	drop_queue(2);
	CHECK_U64(qc_queue_after(m.st, 1)->id, 3);
	CHECK_U64(qc_queue_after(m.st, 2)->id, 3);
	CHECK(qc_queue_after(m.st, 3) == NULL);
	machine_end(&m);
}

/* After the clock was set, the drop of a half-rearmed queue does not cost the next queue its turn. */
static void
test_rearming_survives_a_drop(void)
{
	QcDelayed	due[16];
	uint64_t	expired;

	machine_begin(&m);
	m.st->wall_offset = m.now - m.monotonic;
	for (uint64_t id = 1; id <= 2; id++)
	{
		machine_queue(&m, id, NULL);
		machine_partition(&m, id, 500 + id, "", QC_SIDE_DELAY);
		machine_op_delay(&m, 500 + id, id, 10, 100 + id, m.now + HOUR);
		machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	}
	m.now += HOUR;
	CHECK(qc_delay_clock(m.st, m.now, m.monotonic, 5));
	drop_queue(1);
	CHECK(!qc_delay_clock(m.st, m.now, m.monotonic, 100));
	machine_go_on(&m, 2 * QC_TICK_US);
	(void) qc_timers_run(m.st, m.monotonic, &expired, 1);
	CHECK_U64(qc_delay_next(m.st, 0, due, 16), 10);
	machine_end(&m);
}

/* Neither the search for estimates nor an eviction examines all queues, yet both reach the last. */
static void
test_slices(void)
{
	uint64_t	last = QC_WALK_SLICE + 10;
	uint64_t	at = 0;
	uint64_t	group;

	machine_begin(&m);
	for (uint64_t id = 1; id <= last; id++)
	{
		machine_queue(&m, id, NULL);
		machine_push(&m, id, 100 + id, 1);
	}
	m.st->estimates = QC_ESTIMATES_SEEN;
	CHECK_U64(qc_group_next_estimate(m.st, &at, &group), QC_RETRY);
	CHECK_U64(at, QC_WALK_SLICE);
	CHECK_U64(qc_group_next_estimate(m.st, &at, &group), QC_END);
	CHECK_U64(m.st->estimates, QC_ESTIMATES_NONE);

	/* The largest log is in the third slice of candidates. Once found, it stays the choice. */
	for (int i = 0; i < 9; i++)
		machine_push(&m, last, 100 + last, 1);
	for (int i = 0; i < 7; i++)
		CHECK(qc_index_evict(m.st, 1));
	CHECK_U64(qc_log_by_id(m.st, last)->nindexed, 5);
	CHECK_U64(m.st->nlisted[QC_LOGS_INDEXED], last - 2);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_order);
	UNIT_RUN(test_rearming_survives_a_drop);
	UNIT_RUN(test_slices);
	return unit_end();
}
