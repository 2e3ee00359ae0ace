/*
 * test_flow.c
 *		Single rules of partition_rate_limit and fair_partitions. test_flow_model.c mixes all limits.
 */
#include "limited.h"

#include "core/delivery/due.h"
#include "core/delivery/shortage.h"
#include "core/state/share.h"
#include "core/state/timer.h"
#include "core/state/wait.h"

#define MANY		640			/* ten times the cursors that one hold frees, or that fairness
								 * compares */
#define STATE_BYTES (2U << 20)

static Machine m;

/* Begin with so many named keys of so many messages. */
static void
begin(uint32_t keys, uint32_t messages)
{
	limited_begin(&m, keys + 1, STATE_BYTES);
	for (uint32_t key = 1; key <= keys; key++)
		machine_push(&m, 1, LIMITED_ID(key), messages);
}

static void
pass(int64_t us)
{
	uint64_t	expired;

	machine_go_on(&m, us);
	while (qc_timers_next(m.st) <= m.monotonic)
		CHECK_U64(qc_timers_run(m.st, m.monotonic, &expired, 1), 0);
}

/* Pop and acknowledge one message, and return its key or 0. */
static uint64_t
finish_one(void)
{
	LimitedLease lease = limited_pop(&m, LIMITED_ANY, 1);

	if (lease.count == 0)
		return 0;
	limited_log(&m, QC_EFFECT_POP_COMMIT, &(QcPopCommit) {.lease = lease.id});
	machine_ack(&m, lease.id, lease.runs[0].partition, lease.runs[0].first, 1);
	return lease.runs[0].partition - LIMITED_ID(0);
}

static uint32_t
finish_all(void)
{
	uint32_t	n = 0;

	while (finish_one() != 0)
		n++;
	return n;
}

static void
test_many_throttled_keys(void)
{
	begin(MANY, 4);
	limited_set(&m, QC_OPT_PARTITION_RATE_LIMIT, 1);
	CHECK_U64(finish_all(), MANY);
	CHECK_U64(limited_group(&m)->ready.head, 0);
	pass(QC_SECOND);
	CHECK_U64(finish_all(), 0);
	pass(QC_SECOND / 50);
	CHECK_U64(finish_all(), MANY);

	/* The end of the limit applies at once. */
	limited_set(&m, QC_OPT_PARTITION_RATE_LIMIT, 0);
	CHECK_U64(finish_all(), 2 * MANY);
	CHECK(m.st->throttled_cursors == 0 && limited_queue(&m)->nthrottled == 0 && limited_group(&m)->busy == 0);
	machine_end(&m);
}

static void
test_purge_keeps_buckets(void)
{
	begin(20, 2);
	limited_set(&m, QC_OPT_PARTITION_RATE_LIMIT, 1);
	CHECK_U64(finish_all(), 20);
	limited_commit(&m, QC_EFFECT_PURGE, &(QcPurge) {.queue = 1}, NULL, 0);

	/*
	 * Half of the partitions catch up with the purge while they are throttled, and the others do
	 * not.
	 */
	for (uint32_t key = 1; key <= 20; key += 2)
		machine_push(&m, 1, LIMITED_ID(key), 2);
	CHECK_U64(finish_all(), 0);
	pass(2 * QC_SECOND);
	CHECK_U64(limited_queue(&m)->nthrottled, 0);
	CHECK_U64(finish_all(), 10);
	machine_end(&m);
}

static void
test_wait_after_a_start(void)
{
	begin(1, 5);
	limited_set(&m, QC_OPT_PARTITION_RATE_LIMIT, 1);
	limited_crash(&m);

	/* No change of the group's own rate shortens or prolongs it. */
	limited_set(&m, QC_OPT_RATE_LIMIT, 1000);
	limited_set(&m, QC_OPT_RATE_LIMIT, 2);
	limited_set(&m, QC_OPT_RATE_LIMIT, 0);
	pass(QC_SECOND);
	CHECK_U64(finish_all(), 0);
	pass(QC_SECOND / 50);
	CHECK_U64(finish_all(), 1);

	limited_crash(&m);
	limited_set(&m, QC_OPT_PARTITION_RATE_LIMIT, 0);
	CHECK_U64(finish_all(), 4);
	machine_end(&m);
}

/* Throttled partitions cannot sleep, so pops must stop before these hold all memory. */
static void
test_throttled_keys_have_a_share(void)
{
	uint32_t	key = 1;

	begin(0, 0);
	limited_set(&m, QC_OPT_PARTITION_RATE_LIMIT, 1);
	for (; qc_shortage_may_take(m.st, limited_group(&m), 1) == 1 && key < 3600; key++)
	{
		char		name[] = {(char) ('0' + key / 64), (char) ('0' + key % 64), 0};

		machine_partition(&m, 1, LIMITED_ID(key), name, QC_SIDE_NONE);
		machine_push(&m, 1, LIMITED_ID(key), 1);
		CHECK_U64(finish_one(), key);
		if (key % 500 == 0)
			limited_sleep(&m);
	}
	CHECK(key > 1000 && key < 3600);
	pass(2 * QC_SECOND);
	CHECK_U64(qc_shortage_may_take(m.st, limited_group(&m), 1), 1);
	machine_end(&m);
}

static void
test_fairness(void)
{
	uint32_t	pops = 1;

	begin(2, 20);
	limited_set(&m, QC_OPT_PARTITION_CONCURRENCY, 100);
	limited_set(&m, QC_OPT_FAIR_PARTITIONS, 1);
	CHECK_U64(limited_pop(&m, 1, 3).count, 3);
	for (int i = 0; i < 10; i++)
		CHECK_U64(finish_one(), 2);

	/* While only retries can be delivered, the pop must begin where the search for one has ended. */
	qc_shortage_note(m.st, limited_group(&m), QC_LACKS_FLIGHT);
	CHECK_U64(finish_one(), 1);
	machine_end(&m);

	/* A key beyond the window comes into it by the usual turns. */
	begin(MANY, 3);
	limited_set(&m, QC_OPT_PARTITION_CONCURRENCY, 100);
	limited_set(&m, QC_OPT_FAIR_PARTITIONS, 1);
	for (uint32_t key = 1; key < MANY; key++)
		CHECK_U64(limited_pop(&m, key, 1).count, 1);
	CHECK_U64(finish_one(), MANY);
	while (finish_one() != MANY && pops < MANY)
		pops++;
	CHECK_U64(pops, MANY - 63);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_many_throttled_keys);
	UNIT_RUN(test_purge_keeps_buckets);
	UNIT_RUN(test_wait_after_a_start);
	UNIT_RUN(test_throttled_keys_have_a_share);
	UNIT_RUN(test_fairness);
	return unit_end();
}
