/*
 * test_row_blocks.c
 *		Checkpoints of cursors with many flights and partitions with many ranges (core/state/block.h).
 *
 * With a number as its argument, the program uses that many of each and prints the longest holds.
 */
#include <stdlib.h>
#include <time.h>

#include "machine.h"
#include "sim_random.h"

#include "core/apply/sweep.h"
#include "core/delivery/due.h"
#include "core/delivery/flight.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"
#include "core/space/retain_pass.h"
#include "core/state/range.h"

#define PARTITION	101
#define LEASES		12
#define HOLD_STEPS	15000		/* of any hold, however large the state is */

static Machine m;
static uint64_t seed;
static uint32_t many = 20000;
static bool report;

/* The hold that is being measured, and the longest one since the last check. */
static struct
{
	uint64_t	steps;
	clock_t		cpu;
}			began, longest;

static uint64_t
below(uint64_t bound)
{
	return sim_random_below(&seed, bound);
}

static QcPartition *
partition(void)
{
	return qc_partition_by_id(m.st, PARTITION);
}

static uint32_t
blocks(void)
{
	return m.st->mem.pools[QC_CLASS_ROW_BLOCK].nused;
}

static void
begin(void)
{
	QcOptions	options;

	machine_begin_small(&m, (UINT64_C(8) << 20) + (uint64_t) many * 200);
	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT;
	options.value[QC_OPT_RETRY_LIMIT] = -1;
	machine_queue(&m, 1, &options);
}

/* Nobody writes the ring, so its contents are thrown away. */
static void
empty_ring(void)
{
	atomic_store(&m.ring->written, atomic_load(&m.ring->head));
}

static void
nack(uint64_t lease, uint64_t position, int64_t delay_us)
{
	QcNack		effect = {.lease = lease, .delay_us = delay_us};
	QcNackItem	item = {.partition = PARTITION, .first = position, .count = 1};

	machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
	empty_ring();
}

static void
hold_begin(void)
{
	began.steps = m.st->steps;
	began.cpu = clock();
}

static void
hold_end(void)
{
	clock_t		cpu = clock() - began.cpu;

	if (m.st->steps - began.steps > longest.steps)
		longest.steps = m.st->steps - began.steps;
	if (cpu > longest.cpu)
		longest.cpu = cpu;
}

static void
expect_holds(const char *name, uint64_t steps)
{
	if (!CHECK(longest.steps <= steps) || report)
		printf("# %s: %llu steps, %.0f us\n", name, (unsigned long long) longest.steps,
			   (double) longest.cpu * 1e6 / CLOCKS_PER_SEC);
	longest.steps = 0;
	longest.cpu = 0;
}

/* Take a checkpoint as the server does. Returns the size of its batch. */
static size_t
checkpoint(void)
{
	size_t		cap = (size_t) many * 40 + 65536;
	QcWriter	w;
	QcRowsMark	mark;
	bool		few = false;

	qc_writer_init(&w, malloc(cap), cap);
	while (!few)
	{
		hold_begin();
		few = qc_rows_are_few(m.st, 800);
		if (few)
			CHECK_U64(qc_rows_dump(m.st, &w, &mark, &m.err), QC_OK);
		else if (qc_rows_ahead(m.st, &w, 400, &m.err) == QC_SHORT)
			abort();
		hold_end();
	}
	rows_apply(&m.rows, &w);
	free(w.buf);
	return w.len;
}

/* Hash the stored fields of flights and ranges that state_digest leaves out. */
static uint64_t
details(void)
{
	const QcCursor *cursor = QC_AT(m.st, QcCursor, partition()->cursors);
	uint64_t	sum = partition()->visible;

	for (const QcFlight *f = cursor == NULL ? NULL : qc_cursor_seek(m.st, cursor, 0); f != NULL;
		 f = QC_AT(m.st, QcFlight, f->of_cursor.next))
		sum = qc_hash_id(sum + f->state + 8u * f->cause) +
			(f->state == QC_FLIGHT_WAITING ? (uint64_t) f->due : 0);
	for (const QcAbortedRange *r = qc_range_from(m.st, partition(), 0); r != NULL;
		 r = QC_AT(m.st, QcAbortedRange, r->next))
		sum = qc_hash_id(sum + r->gone) + (uint64_t) r->at;
	return sum;
}

/* The stored rows must give the present state. Work goes on with the loaded one if `adopt` is set. */
static void
expect_stored(bool adopt)
{
	void	   *live = m.state_block;
	uint64_t	digest = state_digest(m.st);
	uint64_t	sum = details();
	uint32_t	nblocks = blocks();

	m.state_block = NULL;
	machine_load(&m);
	CHECK_U64(state_digest(m.st), digest);
	CHECK_U64(details(), sum);
	CHECK_U64(blocks(), nblocks);
	free(adopt ? live : m.state_block);
	if (!adopt)
		m.st = m.state_block = live;
}

/* Drop the queue, which must leave no block in the state or in the rows. */
static void
drop_and_end(void)
{
	QcQueueDrop drop = {.queue = 1};

	machine_op_effect(&m, QC_EFFECT_QUEUE_DROP, &drop, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
	for (bool more = true; more; hold_end())
	{
		hold_begin();
		more = qc_queue_sweep(m.st, 100);
		if (partition() != NULL)
			CHECK_U64(partition()->visible, qc_partition_all(m.st, partition()));
	}
	(void) checkpoint();
	expect_holds("drop", HOLD_STEPS);
	CHECK_U64(blocks(), 0);
	for (size_t i = 0; i < m.rows.count; i++)
		CHECK(m.rows.rows[i].key[0] <= QC_ROW_LOG);
	machine_end(&m);
}

/* Push, pop, answer or remove messages, or let retries fall due. */
static void
change_something(void)
{
	uint64_t	what = below(100);
	uint64_t	id = 1 + below(LEASES);
	QcLease    *lease = qc_lease_by_id(m.st, id);
	uint64_t	p = partition()->start + below(partition()->stable - partition()->start + 1);
	uint64_t	expired[LEASES];
	uint32_t	fired;

	if (what < 10 || p + 3 >= partition()->stable)
		machine_push(&m, 1, PARTITION, 1 + (uint32_t) below(20));
	else if (what < 15)
		qc_retain_range(m.st, partition(), p, p + 1 + below(3), false);
	else if (what < 25)
		qc_retain_undo(m.st, partition(), p, false);
	else if (what < 28)
		qc_retain_below(m.st, partition(), partition()->start + (p - partition()->start) / 4);
	else if (what < 32)
	{
		/* Only the monotonic clock runs, so a row that still has the due time loads as waiting. */
		m.monotonic += 100000;
		(void) qc_timers_step(m.st, m.monotonic, 1000, &fired, expired, LEASES);
	}
	else if (lease == NULL)
		(void) machine_pop(&m, 1, PARTITION, id, 1 + (uint32_t) below(8), true);
	else if (what < 65)
		nack(id, QC_AT(m.st, QcFlight, lease->flights.tail)->position, (int64_t) below(4) * 100000);
	else
		machine_ack(&m, id, PARTITION, QC_AT(m.st, QcFlight, lease->flights.head)->position, 1);
	empty_ring();
}

/* A checkpoint with tiny rows and a tight batch, while the state changes between its slices. */
static void
checkpoint_amid_changes(void)
{
	static uint8_t buffer[1 << 20];
	QcWriter	w;
	QcRowsMark	mark;

	m.st->row_members = 1 + (uint32_t) below(5);
	qc_writer_init(&w, buffer, 16);
	for (uint64_t n = below(30); n > 0; n--)
	{
		if (qc_rows_ahead(m.st, &w, 1 + (uint32_t) below(40), &m.err) == QC_SHORT)
			w.cap += 500;
		for (uint64_t k = below(3); k > 0; k--)
			change_something();
	}
	while (qc_rows_dump(m.st, &w, &mark, &m.err) == QC_SHORT)
		w.cap += 500;
	rows_apply(&m.rows, &w);
}

static void
test_random_work(void)
{
	for (uint64_t run = 1; run <= 6; run++)
	{
		seed = run;
		begin();
		for (int round = 0; round < 100; round++)
		{
			uint64_t	from = below(partition()->stable + 1);
			uint64_t	end = from + below(200);
			uint64_t	covered = 0;

			checkpoint_amid_changes();
			for (uint64_t p = from; p < end; p++)
				covered += qc_skip_aborted(m.st, partition(), p) != p;
			CHECK_U64(qc_range_covered(m.st, partition(), from, end), covered);
			expect_stored(below(10) == 0);
		}
		CHECK(blocks() > 5);
		drop_and_end();
	}
}

/* Lease `many` messages and let every second one wait for a retry, so that no two form a run. */
static void
make_flights(void)
{
	for (uint64_t p = 0; p < many; p += 2)
	{
		if (p % 1000 == 0)
		{
			machine_push(&m, 1, PARTITION, 1000);
			CHECK_U64(machine_pop(&m, 1, PARTITION, 1 + p / 1000, 1000, true), 1000);
		}
		nack(1 + p / 1000, p, QC_HOUR);
	}
}

static void
test_many_flights(void)
{
	begin();
	make_flights();
	(void) checkpoint();
	expect_holds("first checkpoint of flights", HOLD_STEPS);
	machine_ack(&m, 10, PARTITION, 9001, 1);
	CHECK(checkpoint() < 20000);
	expect_holds("checkpoint after one ack", 2000);
	expect_stored(true);
	drop_and_end();
}

/* If even the blocks' own pages are used up, a row stays whole. It is split once there is memory again. */
static void
test_no_memory(void)
{
	uint32_t	credits = 0;

	begin();
	make_flights();
	while (qc_mem_credit(&m.st->mem, QC_CLASS_ROW_BLOCK, 1, QC_URGENCY_REPLAYS))
		credits++;
	(void) checkpoint();
	expect_holds("flights in one row", UINT64_MAX);
	CHECK_U64(blocks(), 0);
	expect_stored(false);
	qc_mem_uncredit(&m.st->mem, QC_CLASS_ROW_BLOCK, credits);
	machine_ack(&m, 1, PARTITION, 1, 1);
	(void) checkpoint();
	CHECK_U64(blocks(), (many - 2) / QC_ROW_MEMBERS);
	expect_stored(false);
	drop_and_end();
}

/* Not even a replay can use up the memory for blocks. */
static void
test_full_of_flights(void)
{
	uint32_t	credits = 0;

	begin();
	make_flights();
	while (qc_mem_credit(&m.st->mem, QC_CLASS_QUEUE, 1, QC_URGENCY_REPLAYS))
		credits++;
	(void) checkpoint();
	expect_holds("checkpoint of a full state", HOLD_STEPS);
	CHECK_U64(blocks(), (many - 1) / QC_ROW_MEMBERS);
	qc_mem_uncredit(&m.st->mem, QC_CLASS_QUEUE, credits);
	drop_and_end();
}

/* Push twice `many` messages and cancel those at odd positions. */
static void
make_ranges(void)
{
	for (uint64_t p = 0; p < 2 * (uint64_t) many; p += 2)
	{
		if (p % 1000 == 0)
			machine_push(&m, 1, PARTITION, 1000);
		qc_retain_undo(m.st, partition(), p + 1, false);
		empty_ring();
	}
}

static void
test_many_ranges(void)
{
	begin();
	make_ranges();
	(void) checkpoint();
	expect_holds("first checkpoint of ranges", HOLD_STEPS);
	qc_retain_undo(m.st, partition(), 9000, false);
	CHECK(checkpoint() < 20000);
	expect_holds("checkpoint after one cancel", 2000);
	expect_stored(true);
	hold_begin();
	CHECK_U64(qc_range_covered(m.st, partition(), 2, 2 * (uint64_t) many), many);
	hold_end();
	expect_holds("counting ranges", 200);
	drop_and_end();
}

/* Let retention walk over all partitions. Returns true if it would drop one. */
static bool
walk_retention(void)
{
	static QcRetainStep step;
	bool		drops = false;

	step.now = m.now;
	qc_retain_begin(m.st);
	for (bool more = true; more; hold_end())
	{
		hold_begin();
		more = qc_retain_look(m.st, &step);
		drops = drops || (step.n > 0 && step.notes[step.n - 1].drop);
	}
	return drops;
}

/* The start passes all ranges at once. The walk of retention frees them, and their rows go too. */
static void
test_trimming(void)
{
	begin();
	make_ranges();
	(void) checkpoint();
	hold_begin();
	qc_retain_below(m.st, partition(), 2 * (uint64_t) many - 2);
	hold_end();
	CHECK_U64(partition()->visible, 1);
	(void) checkpoint();
	expect_stored(true);
	CHECK(!walk_retention());
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 1);
	(void) checkpoint();
	expect_holds("trimming ranges", 2 * HOLD_STEPS);
	CHECK_U64(blocks(), 1);
	expect_stored(false);
	drop_and_end();
}

/* One leased message holds the start, and the finished ones above it lie between many ranges. */
static void
test_judging(void)
{
	QcRetainBounds bounds = {.done_to = UINT64_MAX};
	QcRetainVerdict verdict;

	begin();
	make_ranges();
	CHECK_U64(machine_pop(&m, 1, PARTITION, 1, 1, true), 1);
	for (uint64_t p = 2; p < 2 * (uint64_t) many; p += 2)
		(void) qc_cursor_done(m.st, QC_AT(m.st, QcCursor, partition()->cursors), p, 1);
	hold_begin();
	CHECK(qc_retain_judge(m.st, partition(), &bounds, &verdict));
	CHECK(verdict.more && verdict.ranges[0].first == 2);
	hold_end();
	expect_holds("judging between ranges", 2 * HOLD_STEPS);
	machine_end(&m);
}

/* An idle partition loses its index entries in slices before it is dropped. */
static void
test_idle_partition(void)
{
	QcPartition *idle;

	begin();
	machine_partition(&m, 1, 300, "p", QC_SIDE_NONE);
	idle = qc_partition_by_id(m.st, 300);
	for (int i = 0; i < 10000; i++)
		machine_push(&m, 1, 300, 1);
	qc_retain_below(m.st, idle, idle->next);
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_PARTITION_IDLE] = QC_SECOND;
	machine_go_on(&m, QC_HOUR);
	CHECK(!walk_retention());
	CHECK_U64(m.st->mem.pools[QC_CLASS_INDEX].nused, 10000);
	CHECK(walk_retention());
	CHECK_U64(m.st->mem.pools[QC_CLASS_INDEX].nused, 0);
	expect_holds("idle partition", HOLD_STEPS);
	machine_end(&m);
}

int
main(int argc, char **argv)
{
	report = argc > 1;
	if (report)
		many = (uint32_t) strtoul(argv[1], NULL, 10);
	UNIT_RUN(test_random_work);
	UNIT_RUN(test_many_flights);
	UNIT_RUN(test_no_memory);
	UNIT_RUN(test_full_of_flights);
	UNIT_RUN(test_many_ranges);
	UNIT_RUN(test_trimming);
	UNIT_RUN(test_judging);
	UNIT_RUN(test_idle_partition);
	return unit_end();
}
