/*
 * test_flow.c
 *		Single rules of partition_rate_limit and fair_partitions. test_flow_model.c mixes all limits.
 */
#include "limited.h"

#include "core/delivery/due.h"
#include "core/delivery/fair.h"
#include "core/delivery/shortage.h"
#include "core/state/share.h"
#include "core/state/timer.h"
#include "core/state/wait.h"
#include "in_one_go.h"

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

/* Return the messages of a key in a lease. */
static uint32_t
share_of(const LimitedLease *lease, uint32_t key)
{
	uint32_t	n = 0;

	for (uint32_t i = 0; i < lease->nruns; i++)
		n += lease->runs[i].partition == LIMITED_ID(key) ? lease->runs[i].count : 0;
	return n;
}

static void
begin_fair(uint32_t keys, uint32_t messages)
{
	begin(keys, messages);
	limited_set(&m, QC_OPT_PARTITION_CONCURRENCY, 100);
	limited_set(&m, QC_OPT_FAIR_PARTITIONS, 1);
}

/* Pop from three keys with so many leased and ready messages. */
static void
check_deal(const uint32_t *leased, const uint32_t *ready, uint32_t batch)
{
	uint32_t	all = ready[0] + ready[1] + ready[2];
	QcPopRequest request = {.batch = batch, .max_partitions = batch, .look = true};
	LimitedLease look = {0};
	LimitedLease lease;

	begin_fair(3, 1);
	for (uint32_t i = 0; i < 3; i++)
	{
		if (leased[i] + ready[i] > 1)
			machine_push(&m, 1, LIMITED_ID(i + 1), leased[i] + ready[i] - 1);
		if (leased[i] > 0)
			CHECK_U64(limited_pop(&m, i + 1, leased[i]).count, leased[i]);
	}
	request.queue = limited_queue(&m);
	request.group = limited_group(&m);
	(void) qc_pop_choose(m.st, &request, look.runs, LIMITED_BATCH_MAX, &look.nruns);
	lease = limited_pop(&m, LIMITED_ANY, batch);
	CHECK_U64(lease.count, batch < all ? batch : all);
	for (uint32_t a = 0; a < 3; a++)
	{
		uint32_t	share = share_of(&lease, a + 1);

		CHECK_U64(share_of(&look, a + 1), share);

		/* No message could have gone to a key with fewer. */
		for (uint32_t b = 0; b < 3 && share > 0; b++)
			CHECK(share_of(&lease, b + 1) == ready[b] || leased[a] + share <= leased[b] + share_of(&lease, b + 1) + 1);
	}
	machine_end(&m);
}

static void
test_fair_shares(void)
{
	static const uint32_t loads[] = {0, 1, 6};
	static const uint32_t backlogs[] = {1, 3, 20};
	LimitedLease lease;

	begin_fair(5, 40);
	lease = limited_pop(&m, LIMITED_ANY, 10);
	for (uint32_t key = 1; key <= 5; key++)
		CHECK_U64(share_of(&lease, key), 2);
	machine_end(&m);

	/* A pop holds as few ordered keys as it can, so that other workers find some. */
	begin(5, 40);
	limited_set(&m, QC_OPT_FAIR_PARTITIONS, 1);
	for (int worker = 0; worker < 5; worker++)
		CHECK_U64(limited_pop(&m, LIMITED_ANY, 10).runs[0].count, 10);
	machine_end(&m);

	for (uint32_t i = 0; i < 27 * 27; i += 5)
	{
		uint32_t	leased[] = {loads[i % 3], loads[i / 3 % 3], loads[i / 9 % 3]};
		uint32_t	ready[] = {backlogs[i / 27 % 3], backlogs[i / 81 % 3], backlogs[i / 243]};

		check_deal(leased, ready, 1 + i % LIMITED_BATCH_MAX);
	}
}

/* A key whose messages cannot be in this batch gets no share, which would leave the batch short. */
static void
test_fair_batch_stays_full(void)
{
	for (int conflicts = 0; conflicts < 2; conflicts++)
	{
		QcRelease	release = {.reason = conflicts ? QC_RELEASE_WAITS : QC_RELEASE_ABORT, .messages = 10, .batch = !conflicts};
		LimitedLease lease;

		begin_fair(3, 10);
		release.lease = limited_pop(&m, 2, 10).id;
		limited_log(&m, QC_EFFECT_RELEASE, &release);
		limited_group(&m)->prefers_new_ms = conflicts ? 1000 : 0;
		lease = limited_pop(&m, LIMITED_ANY, 12);
		CHECK_U64(share_of(&lease, 1), 6);
		CHECK_U64(share_of(&lease, 3), 6);

		/* Its turn comes next. */
		limited_group(&m)->prefers_new_ms = 0;
		lease = limited_pop(&m, LIMITED_ANY, 4);
		CHECK_U64(share_of(&lease, 2), conflicts ? 4 : 1);
		machine_end(&m);
	}
}

/* A failed batch of several keys pauses the dealing for ten minutes, and one of a single key does not. */
static void
test_fair_pause(void)
{
	const int64_t minute = 60 * QC_SECOND;
	const int64_t times[] = {0, 1000 * minute, (UINT16_MAX - 3) * minute};	/* the last wraps around */
	const QcLease *mixed;
	QcGroup    *group;

	begin_fair(3, 10);
	group = limited_group(&m);
	qc_fair_note_failure(m.st, qc_lease_by_id(m.st, limited_pop(&m, 1, 2).id), 0);
	CHECK_U64(qc_fair_is_paused(group), false);

	mixed = qc_lease_by_id(m.st, limited_pop(&m, LIMITED_ANY, 6).id);
	for (size_t i = 0; i < sizeof(times) / sizeof(times[0]); i++)
	{
		qc_fair_note_failure(m.st, mixed, times[i]);
		qc_fair_expire_pause(group, times[i] + 8 * minute);
		CHECK_U64(qc_fair_is_paused(group), true);
		qc_fair_expire_pause(group, times[i] + 10 * minute);
		CHECK_U64(qc_fair_is_paused(group), false);
	}

	/* A clock that is set back does not prolong the pause. */
	qc_fair_note_failure(m.st, mixed, 1000 * minute);
	qc_fair_expire_pause(group, 900 * minute);
	CHECK_U64(qc_fair_is_paused(group), false);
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
	UNIT_RUN(test_fair_shares);
	UNIT_RUN(test_fair_batch_stays_full);
	UNIT_RUN(test_fair_pause);
	return unit_end();
}
