/*
 * test_concurrency.c
 *		The option partition_concurrency and the pop's limit per_partition: what is chosen, what a change of the option does,
 *		and that neither costs more with many partitions.
 */
#include "machine.h"

#include "core/delivery/due.h"
#include "core/delivery/pop.h"
#include "core/delivery/recheck.h"
#include "core/delivery/view.h"
#include "core/state/steps.h"
#include "core/state/walk.h"
#include "in_one_go.h"

#define DEFAULT 101
#define KEY		1000			/* the id of the first named partition */

static Machine m;

static QcQueue *
queue(void)
{
	return qc_queue_by_id(m.st, 1);
}

static QcGroup *
group(void)
{
	return qc_group_default(m.st, queue());
}

static void
set_concurrency(int64_t n)
{
	QcQueueAlter alter = {.queue = 1, .owner = queue()->owner, .name = {(const uint8_t *) "queue 1", 7}};
	QcOptions	options = queue()->options;
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;

	options.set |= 1u << QC_OPT_PARTITION_CONCURRENCY;
	options.value[QC_OPT_PARTITION_CONCURRENCY] = n;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	alter.options = (QcStr) {bytes, (uint16_t) w.len};
	machine_op_effect(&m, QC_EFFECT_QUEUE_ALTER, &alter, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 80, false, NULL), true);
}

static void
begin(int64_t concurrency, uint32_t keys, uint32_t messages)
{
	machine_begin_small(&m, UINT64_C(64) << 20);
	machine_queue(&m, 1, NULL);
	set_concurrency(concurrency);
	for (uint32_t i = 0; i < keys; i++)
	{
		char		name[16];

		snprintf(name, sizeof(name), "k%u", i);
		machine_partition(&m, 1, KEY + i, name, QC_SIDE_NONE);
		machine_push(&m, 1, KEY + i, messages);
	}
}

static void
give_back(uint64_t lease, int64_t delay_us)
{
	QcRelease	release = {.lease = lease, .reason = QC_RELEASE_ABORT, .delay_us = (uint64_t) delay_us,
		.messages = qc_lease_by_id(m.st, lease)->nflights};

	machine_op_effect(&m, QC_EFFECT_RELEASE, &release, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static void
test_limit(void)
{
	uint64_t	expired;

	begin(3, 1, 10);
	CHECK_U64(machine_pop(&m, 1, KEY, 1, 2, true), 2);
	CHECK_U64(machine_pop(&m, 1, KEY, 2, 9, true), 1);
	CHECK_U64(machine_pop(&m, 1, KEY, 3, 9, true), 0);
	CHECK_U64(qc_view_block(m.st, group(), qc_partition_by_id(m.st, KEY), m.now, 0).reason, QC_BLOCK_CONCURRENCY);

	/* The default partition has no limit, before and after a restart. */
	machine_push(&m, 1, DEFAULT, 10);
	CHECK_U64(machine_pop(&m, 1, 0, 3, 5, true), 5);
	machine_reload(&m);
	CHECK_U64(machine_pop(&m, 1, 0, 4, 9, true), 5);
	CHECK_U64(machine_pop(&m, 1, 0, 5, 9, true), 0);

	/* Each message of a failed lease is charged, and none holds its place while it waits. */
	give_back(1, QC_SECOND);
	CHECK_U64(machine_flight(&m, KEY, 0)->attempt + machine_flight(&m, KEY, 1)->attempt, 2);
	CHECK_U64(machine_pop(&m, 1, KEY, 5, 9, true), 2);
	CHECK_U64(machine_flight(&m, KEY, 4)->state, QC_FLIGHT_LEASED);

	/* A retry that is due needs a place too, and gets the first. */
	machine_go_on(&m, 2 * QC_SECOND);
	(void) qc_timers_run(m.st, m.monotonic, &expired, 1);
	CHECK_U64(machine_pop(&m, 1, KEY, 6, 9, true), 0);
	machine_ack(&m, 2, KEY, 2, 1);
	CHECK_U64(machine_pop(&m, 1, KEY, 6, 9, true), 1);
	CHECK_U64(machine_flight(&m, KEY, 0)->attempt, 2);
	machine_end(&m);
}

/* A change reaches many partitions in bounded slices, during which nothing is delivered. */
static void
test_change_in_slices(void)
{
	const uint32_t keys = 10 * QC_WALK_SLICE;
	uint32_t	slices = 0;

	begin(0, keys, 5);
	for (uint32_t i = 0; i < keys; i++)
		CHECK_U64(machine_pop(&m, 1, 0, 1 + i, 1, true), 1);
	set_concurrency(2);
	CHECK_U64(machine_pop(&m, 1, 0, 1 + keys, 1, true), 0);
	while (qc_recheck_any(m.st))
		slices++;
	CHECK(slices >= 10 && slices <= 21);
	CHECK_U64(group()->noffered, 4 * keys);

	/* Another change begins anew. */
	set_concurrency(1);
	(void) qc_recheck_any(m.st);
	set_concurrency(3);
	while (qc_recheck_any(m.st))
		continue;
	CHECK_U64(group()->noffered, 4 * keys);
	set_concurrency(0);
	while (qc_recheck_any(m.st))
		continue;
	CHECK_U64(group()->noffered, 0);
	CHECK_U64(group()->ready.head, 0);
	machine_end(&m);
}

/* Choose 20 messages, two of each key, and return the steps that this took. */
static uint64_t
steps_of_a_choice(int64_t concurrency, uint32_t keys)
{
	QcPopRequest request = {.batch = 20, .max_partitions = 20, .per_partition = 2};
	QcRun		runs[20];
	uint32_t	nruns;
	uint64_t	steps;

	begin(concurrency, keys, 5);

	/* The first half of the keys can deliver nothing. */
	for (uint32_t i = 0; i < keys / 2; i++)
		(void) machine_pop(&m, 1, KEY + i, 1 + i, 3, true);
	request.queue = queue();
	request.group = group();
	steps = m.st->steps;
	CHECK_U64(qc_pop_choose(m.st, &request, runs, 20, &nruns), 20);
	steps = m.st->steps - steps;
	CHECK_U64(nruns, 10);
	for (uint32_t i = 0; i < nruns; i++)
		CHECK(runs[i].partition == KEY + keys / 2 + i && runs[i].count == 2);
	machine_end(&m);
	return steps;
}

static void
test_same_steps(void)
{
	for (int64_t concurrency = 0; concurrency <= 3; concurrency += 3)
	{
		CHECK_U64(steps_of_a_choice(concurrency, 100), 10);
		CHECK_U64(steps_of_a_choice(concurrency, 10000), 10);
	}
}

int
main(void)
{
	UNIT_RUN(test_limit);
	UNIT_RUN(test_change_in_slices);
	UNIT_RUN(test_same_steps);
	return unit_end();
}
