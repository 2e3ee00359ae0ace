/*
 * test_growth.c
 *		The state budget grows with waiting work, and a purge leaves sleeping jobs alone.
 */
#include "machine.h"
#include "portrait.h"
#include "shadow.h"

#include "core/commit/order.h"
#include "core/delivery/due.h"
#include "core/delivery/purge.h"
#include "core/state/cordon.h"
#include "core/state/ready_map.h"
#include "in_one_go.h"

#define MB			(UINT64_C(1) << 20)
#define PLAIN		101
#define SIDE		500
#define KEY			1000
#define JOBS		2400		/* so many flights make a purge sift */

static Machine m;
static uint64_t lease;

static void
begin(uint64_t initial, uint64_t ceiling)
{
	QcOptions	options;

	machine_begin_growing(&m, initial, ceiling);
	m.st->wall_offset = m.now - m.monotonic;
	qc_options_default(&options);
	machine_queue(&m, 1, &options);
	machine_partition(&m, 1, SIDE, "", QC_SIDE_DELAY);
}

static uint64_t
budget(void)
{
	return m.st->mem.total[QC_BUDGET_STATE];
}

static QcGroup *
group(void)
{
	return qc_group_default(m.st, qc_queue_by_id(m.st, 1));
}

static uint64_t
new_key(uint32_t i)
{
	char		name[16];

	snprintf(name, sizeof(name), "%u", i);
	machine_partition(&m, 1, KEY + i, name, QC_SIDE_NONE);
	return KEY + i;
}

/* Push a job, and let it sleep or fail. */
static void
put_off(uint64_t partition, int64_t delay, bool sleeps)
{
	QcNack		nack = {.lease = ++lease, .delay_us = (uint64_t) delay, .spared = sleeps ? QC_NACK_POSTPONES : 0};
	QcNackItem	item = {.partition = partition, .first = qc_partition_by_id(m.st, partition)->next, .count = 1};

	machine_push(&m, 1, partition, 1);
	CHECK_U64(machine_pop(&m, 1, partition, lease, 1, true), 1);
	machine_op_effect(&m, QC_EFFECT_NACK, &nack, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

static void
go_on(int64_t us)
{
	uint64_t	expired;

	machine_go_on(&m, us);
	CHECK_U64(qc_timers_run(m.st, m.monotonic, &expired, 1), 0);
}

static QcUnsettled *
request_purge(uint64_t partition)
{
	machine_op_effect(&m, QC_EFFECT_PURGE, &(QcPurge) {.queue = 1, .partition = partition, .entry = QC_PURGE_REQUEST}, NULL, 0, 0);
	return machine_log(&m, 1000 + m.st->seq, false, NULL);
}

/* Do the slices of a purge, while so much time passes after each. */
static void
work_ahead(const QcUnsettled *purge, int64_t us)
{
	QcOrderAhead ahead = {0};

	while (qc_order_ahead(m.st, purge, 4711, &ahead, 100))
		go_on(us);
}

/* Delayed messages fill the share of the ceiling, and each is found while the tables widen. */
static void
test_up_to_the_ceiling(void)
{
	QcStatus	status = QC_OK;
	uint64_t	found = 0;

	begin(MB, 8 * MB);
	while (status == QC_OK)
	{
		QcUnsettled *entry;

		machine_op_delay(&m, SIDE, 1, 50, PLAIN, m.now + QC_DAY);
		entry = machine_log(&m, 0, false, &status);
		if (entry != NULL)
			machine_settle(&m, entry, true);
		CHECK(qc_side_find(m.st, qc_partition_by_id(m.st, SIDE), m.st->ndelayed / 2) != NULL);
	}
	CHECK_U64(status, QC_FULL);
	CHECK_U64(budget(), 8 * MB);
	CHECK(m.st->ndelayed * 96 > 8 * MB / 10 * 7);
	CHECK_U64(m.st->side_items.nmoved, m.st->side_items.nbuckets);
	for (uint64_t p = 0; p < m.st->ndelayed; p++)
	{
		const QcPartition *side = qc_partition_by_id(m.st, SIDE);
		const QcSideItem *item = qc_side_find(m.st, side, p);

		found += item != NULL && qc_side_by_hash(m.st, side, item->hash, p) == item;
	}
	CHECK_U64(found, m.st->ndelayed);
	machine_end(&m);
}

/* Idle partitions cause no growth. A load grows for the partitions of sleeping jobs before it has seen their flights. */
static void
test_only_waiting_work(void)
{
	uint64_t	digest;

	begin(MB, 8 * MB);
	for (uint32_t i = 0; i < 1500; i++)
		(void) new_key(i);
	CHECK_U64(budget(), MB);
	for (uint32_t i = 0; i < 5000; i++)
		put_off(i < 1500 ? KEY + i : new_key(i), QC_DAY, true);
	CHECK(budget() > 4 * MB && budget() < 8 * MB);
	digest = digest_all(m.st);
	machine_reload(&m);
	CHECK_U64(digest_all(m.st), digest);
	CHECK(m.st->partition_names.nmoved > 0);
	CHECK(qc_partition_by_name(m.st, qc_queue_by_id(m.st, 1), "7", 1) == qc_partition_by_id(m.st, KEY + 7));
	put_off(new_key(5000), QC_DAY, true);

	/* A search passes the sleepers from both sides. */
	machine_push(&m, 1, 10 * QC_CHUNK_IDS + 5, 1);
	CHECK_U64(qc_ready_map_skip(m.st, 1, false), 10 * QC_CHUNK_IDS);
	CHECK_U64(qc_ready_map_skip(m.st, KEY + 5000, true), 11 * QC_CHUNK_IDS - 1);
	machine_end(&m);
}

/* Neither the first purge nor the second stores a sleeper, and all wake after a start. */
static void
test_purge_stores_no_sleeper(void)
{
	begin(4 * MB, 0);
	for (uint32_t i = 0; i < JOBS; i++)
		put_off(new_key(i), QC_DAY, true);
	for (int i = 0; i < 2; i++)
	{
		QcUnsettled *purge;

		machine_reload(&m);
		purge = request_purge(0);
		work_ahead(purge, 0);
		machine_settle(&m, purge, true);
		CHECK(m.st->ndirty < 10);
		CHECK_U64(group()->nwaiting, JOBS);
	}
	machine_reload(&m);
	go_on(QC_DAY + QC_SECOND);
	CHECK_U64(group()->noffered, JOBS);
	CHECK(portrait_counts(m.st));
	machine_end(&m);
}

/*
 * A quarter each of the jobs are retries, are overdue at the purge's time, fall due during the purge, and sleep on.
 * The last two stay, whether the purge sifts or is replayed, and whether or not a start follows.
 */
static void
purge_among_waking_jobs(bool keyed, bool sifts, bool restarts, uint64_t partition)
{
	QcUnsettled *purge;
	uint64_t	steps;

	begin(4 * MB, 0);
	for (uint32_t i = 0; i < JOBS; i++)
	{
		const int64_t delays[] = {QC_DAY, QC_SECOND, 3 * QC_SECOND + i * 7 % JOBS * 100, QC_DAY};

		put_off(keyed ? new_key(i) : PLAIN, delays[i % 4], i % 4 > 0);
	}
	machine_go_on(&m, 3 * QC_SECOND);
	purge = request_purge(partition);
	go_on(0);
	if (sifts)
	{
		go_on(QC_SECOND / 10);
		work_ahead(purge, QC_SECOND / 100);
	}
	steps = m.st->steps;
	machine_settle(&m, purge, true);
	qc_partition_touch(m.st, qc_partition_by_id(m.st, PLAIN));
	CHECK(!sifts || m.st->steps - steps < 100);
	if (restarts)
		machine_reload(&m);
	CHECK_U64(qc_queue_by_id(m.st, 1)->removed[QC_REMOVAL_PURGE], JOBS / 2);
	CHECK_U64(qc_group_lag(group()), JOBS / 2);
	go_on(QC_SECOND);
	CHECK_U64(group()->noffered, JOBS / 4);
	CHECK_U64(group()->nwaiting, JOBS / 4);
	CHECK(portrait_counts(m.st));
	CHECK_U64(group()->nflights, JOBS / 2);
	machine_end(&m);
}

static void
test_purge_among_waking_jobs(void)
{
	for (int i = 0; i < 8; i++)
		purge_among_waking_jobs(i & 1, i & 2, i & 4, 0);
	purge_among_waking_jobs(false, true, false, PLAIN);
}

/* A job whose timer is late is purged. A second purge, on a clock that was set back, does not bring it back. */
static void
test_purge_after_clock_step(void)
{
	begin(4 * MB, 0);
	put_off(new_key(0), QC_HOUR, true);
	put_off(new_key(1), QC_DAY, true);
	for (int hours = 2; hours >= 0; hours -= 2)
		qc_purge_queue(m.st, qc_queue_by_id(m.st, 1), (QcPurgeKept) {.from = UINT64_MAX, .time = m.now + hours * QC_HOUR});
	machine_reload(&m);
	CHECK(portrait_counts(m.st));
	CHECK(machine_flight(&m, KEY, 0) == NULL && machine_flight(&m, KEY + 1, 0) != NULL);
	machine_end(&m);
}

/* A purge of the queue is decided while that of a partition has freed only some of its retries. */
static void
test_two_purges_at_once(void)
{
	QcOrderAhead ahead = {0};
	QcRef		cordons[2] = {0};
	QcUnsettled *first;
	QcUnsettled *second;

	begin(4 * MB, 0);
	(void) new_key(0);
	machine_push(&m, 1, KEY, 500);
	CHECK_U64(machine_pop(&m, 1, KEY, ++lease, 500, true), 500);
	machine_op_effect(&m, QC_EFFECT_NACK, &(QcNack) {.lease = lease}, &(QcNackItem) {.partition = KEY, .count = QC_NACK_REST}, sizeof(QcNackItem), 1);
	(void) machine_log(&m, 0, true, NULL);
	CHECK(qc_cordon_add(m.st, &cordons[0], (QcClaimant) {.backend = 1}, QC_SCOPE_PARTITION + KEY));
	first = request_purge(KEY);
	CHECK(qc_order_ahead(m.st, first, 4711, &ahead, 100));
	CHECK(qc_cordon_add(m.st, &cordons[1], (QcClaimant) {.backend = 2}, QC_SCOPE_PARTITIONS + 1));
	second = request_purge(0);
	work_ahead(second, 0);
	machine_settle(&m, second, true);
	CHECK(portrait_counts(m.st));
	CHECK_U64(group()->nflights, 0);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_up_to_the_ceiling);
	UNIT_RUN(test_only_waiting_work);
	UNIT_RUN(test_purge_stores_no_sleeper);
	UNIT_RUN(test_purge_among_waking_jobs);
	UNIT_RUN(test_purge_after_clock_step);
	UNIT_RUN(test_two_purges_at_once);
	return unit_end();
}
