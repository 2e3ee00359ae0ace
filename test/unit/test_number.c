/*
 * test_number.c
 *		Numbered queues: their ids, their counter (doc/internals/protocol.md, C18), the order of retries, and pops in order.
 */
#include "machine.h"

#include "core/delivery/pop.h"
#include "core/format/number.h"

#define DEFAULT 101
#define KEY		1000			/* the id of the first named partition */

static Machine m;

static QcQueue *
queue(void)
{
	return qc_queue_by_id(m.st, 1);
}

static void
begin(int64_t retry_limit)
{
	QcOptions	options;

	qc_options_default(&options);
	options.set = 1u << QC_OPT_NUMBERED | 1u << QC_OPT_RETRY_LIMIT | 1u << QC_OPT_PARTITION_CONCURRENCY;
	options.value[QC_OPT_NUMBERED] = 1;
	options.value[QC_OPT_RETRY_LIMIT] = retry_limit;
	options.value[QC_OPT_PARTITION_CONCURRENCY] = 100;
	machine_begin(&m);
	machine_queue(&m, 1, &options);
}

static void
release(uint64_t lease, uint8_t reason, uint32_t messages)
{
	QcRelease	effect = {.lease = lease, .delay_us = QC_DELAY_RULE, .reason = reason, .messages = messages, .batch = messages > 1};

	machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static void
test_ids(void)
{
	static const uint64_t numbers[] = {1, 255, 256, UINT64_C(1) << 32, QC_NUMBER_MAX};
	const int64_t start = INT64_C(1800000000000000);
	uint8_t		id[QC_ID_SIZE] = {0};
	uint8_t		found[QC_ID_SIZE];

	for (int64_t micros = start; micros <= start + 1000; micros++)
	{
		qc_id_set_micros(id, micros);
		CHECK(qc_id_micros(id) == micros);
	}

	/* An id of version 7 has a number too, which no counter reaches. */
	CHECK(!qc_id_is_numbered(id) && qc_id_number(id) > QC_NUMBER_MAX);
	qc_id_for_number(found, qc_id_number(id));
	CHECK(memcmp(found, id, 8) == 0);
	for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
	{
		qc_id_set_number(id, numbers[i]);
		qc_id_for_number(found, numbers[i]);
		CHECK(qc_id_is_numbered(id) && qc_id_micros(id) == start + 1000);
		CHECK_U64(qc_id_number(id), numbers[i]);
		CHECK_U64(qc_id_number(found), numbers[i]);
	}
}

/* The counter only grows, whatever the outcome and the order of the entries, and a checkpoint keeps it. */
static void
test_counter(void)
{
	begin(-1);
	machine_reload(&m);
	CHECK_U64(queue()->last_number, 0);
	machine_op_effect(&m, QC_EFFECT_NUMBER, &(QcNumber) {1, 7}, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 80, false, NULL), false);
	machine_op_effect(&m, QC_EFFECT_NUMBER, &(QcNumber) {1, 5}, NULL, 0, 0);
	machine_op_effect(&m, QC_EFFECT_NUMBER, &(QcNumber) {2, 9}, NULL, 0, 0);
	machine_op_push(&m, DEFAULT, 1, 1);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	CHECK_U64(queue()->last_number, 7);
	machine_reload(&m);
	CHECK_U64(queue()->last_number, 7);
	machine_end(&m);
}

/* Leases that end in any order leave one batch, in the order of its positions. */
static void
test_retries_by_position(void)
{
	static const uint64_t ends[] = {3, 5, 1, 4, 2};
	QcPopRequest request = {.batch = 100, .max_partitions = 1};
	QcRun		runs[100];
	uint32_t	nruns;

	begin(-1);
	machine_push(&m, 1, DEFAULT, 100);
	for (uint64_t lease = 1; lease <= 5; lease++)
		CHECK_U64(machine_pop(&m, 1, DEFAULT, lease, 20, true), 20);
	for (size_t i = 0; i < 5; i++)
		release(ends[i], QC_RELEASE_EXPIRED, 20);
	request.queue = queue();
	request.group = qc_group_default(m.st, queue());
	CHECK_U64(qc_pop_choose(m.st, &request, runs, 100, &nruns), 100);
	CHECK(nruns == 1 && runs[0].attempt == 2);
	machine_end(&m);
}

/* With a retry limit, the messages of a failed batch come alone, and the batch does not take their last attempt. */
static void
test_failed_batch(void)
{
	for (int64_t limit = 0; limit <= 1; limit++)
	{
		begin(limit);
		machine_push(&m, 1, DEFAULT, 3);
		CHECK_U64(machine_pop(&m, 1, DEFAULT, 1, 3, true), 3);
		release(1, QC_RELEASE_EXPIRED, 3);
		for (uint64_t lease = 2; lease <= 4; lease++)
			CHECK_U64(machine_pop(&m, 1, DEFAULT, lease, 3, true), 1);
		machine_end(&m);
	}
}

/* A rollback counts only if there is a limit to enforce. */
static void
test_rollback(void)
{
	for (int64_t limit = -1; limit <= 1; limit += 2)
	{
		uint64_t	first;

		begin(limit);
		first = qc_partition_by_id(m.st, DEFAULT)->next;
		machine_push(&m, 1, DEFAULT, 1);
		CHECK_U64(machine_pop(&m, 1, DEFAULT, 1, 1, false), 1);
		release(1, QC_RELEASE_ABORT, 1);
		CHECK_U64(machine_flight(&m, DEFAULT, first)->attempt, limit > 0);
		machine_end(&m);
	}
}

/* A pop in order passes over the partitions whose first message is leased. Another pop does not. */
static void
test_in_order(void)
{
	QcPopRequest request = {.batch = 9, .max_partitions = 9, .look = true};
	QcRun		runs[9];
	uint32_t	nruns;

	begin(-1);
	for (uint32_t i = 0; i < 3; i++)
	{
		machine_partition(&m, 1, KEY + i, &"abc"[i], QC_SIDE_NONE);
		machine_push(&m, 1, KEY + i, 2);
	}
	CHECK_U64(machine_pop(&m, 1, KEY, 1, 1, true) + machine_pop(&m, 1, KEY + 2, 2, 1, true), 2);
	request.queue = queue();
	request.group = qc_group_default(m.st, queue());
	CHECK_U64(qc_pop_choose(m.st, &request, runs, 9, &nruns), 4);
	request.in_order = true;
	CHECK_U64(qc_pop_choose(m.st, &request, runs, 9, &nruns), 2);
	CHECK(nruns == 1 && runs[0].partition == KEY + 1);
	request.partition = qc_partition_by_id(m.st, KEY);
	CHECK_U64(qc_pop_choose(m.st, &request, runs, 9, &nruns), 0);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_ids);
	UNIT_RUN(test_counter);
	UNIT_RUN(test_retries_by_position);
	UNIT_RUN(test_failed_batch);
	UNIT_RUN(test_rollback);
	UNIT_RUN(test_in_order);
	return unit_end();
}
