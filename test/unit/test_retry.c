/*
 * test_retry.c
 *		Messages that come back: attempts, delays, and the way to the dead letters.
 */
#include "machine.h"

#include "core/delivery/due.h"
#include "core/delivery/purge.h"
#include "core/state/timer.h"
#include "in_one_go.h"

#define LANE 200
#define ORDERED 150				/* a named partition of queue 1 */
#define SECOND QC_SECOND

static Machine m;

/* Queue 1 with these options, a named partition, a dead side queue, and n messages in the partition. */
static void
begin(int64_t limit, int64_t delay, int64_t delay_max, uint64_t partition, uint32_t n)
{
	QcOptions	options;

	machine_begin(&m);
	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT | 1u << QC_OPT_RETRY_DELAY | 1u << QC_OPT_RETRY_DELAY_MAX;
	options.value[QC_OPT_RETRY_LIMIT] = limit;
	options.value[QC_OPT_RETRY_DELAY] = delay;
	options.value[QC_OPT_RETRY_DELAY_MAX] = delay_max;
	machine_queue(&m, 1, &options);
	machine_partition(&m, 1, ORDERED, "p", QC_SIDE_NONE);
	machine_partition(&m, 1, LANE, "", QC_SIDE_DEAD);
	machine_push(&m, 1, partition, n);
}

static void
release(uint64_t lease, uint8_t reason)
{
	QcRelease	effect = {.lease = lease, .delay_us = QC_DELAY_RULE, .reason = reason,
		.messages = qc_lease_by_id(m.st, lease)->nflights};

	machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static void
nack(uint64_t lease, uint64_t partition, uint64_t first, uint32_t count, uint64_t delay)
{
	QcNack		effect = {.lease = lease, .delay_us = delay};
	QcNackItem	item = {.partition = partition, .first = first, .count = count};

	machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

/* What the mover logs for a exhausted message; side queue 0 drops it. */
static void
move(uint64_t partition, uint64_t position, uint64_t to)
{
	QcDead		dead = {.group = QC_DEFAULT_GROUP, .partition = partition, .position = position,
		.attempt = 1, .side = to, .cause = QC_DEAD_EXPIRED};

	if (to != 0)
		machine_op_dead(&m, &dead, 1);
	else
		machine_op_effect(&m, QC_EFFECT_DEAD, &dead, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static void
expect_flight(uint64_t partition, uint64_t position, QcFlightState state, uint32_t attempt)
{
	const QcFlight *flight = machine_flight(&m, partition, position);

	if (!CHECK(flight != NULL))
		return;
	CHECK_U64(flight->state, state);
	CHECK_U64(flight->attempt, attempt);
}

/* Let the time of whatever waits come. */
static void
pass(int64_t us)
{
	uint64_t	ids[4];

	m.now += us;
	m.monotonic += us;
	(void) qc_timers_run(m.st, m.monotonic, ids, 4);
}

static uint32_t
exhausted(void)
{
	uint32_t	n = 0;

	for (QcRef ref = m.st->exhausted.head; ref != 0; ref = QC_AT(m.st, QcFlight, ref)->of_lease.next)
		n++;
	return n;
}

static QcGroup *
group(void)
{
	return qc_group_by_id(m.st, qc_queue_by_id(m.st, 1), QC_DEFAULT_GROUP);
}

/* Delivered once and `limit` times more, whatever way it comes back; then never again. */
static void
test_limit(void)
{
	static const uint8_t reasons[] = {QC_RELEASE_ABORT, QC_RELEASE_EXPIRED};
	static const uint8_t causes[] = {QC_DEAD_ABORTED, QC_DEAD_EXPIRED, QC_DEAD_NACKED};

	for (int way = 0; way < 3; way++)
	{
		begin(2, 0, SECOND, 101, 1);
		for (uint32_t attempt = 1; attempt <= 3; attempt++)
		{
			CHECK_U64(machine_pop(&m, 1, 101, attempt, 1, true), 1);
			expect_flight(101, 0, QC_FLIGHT_LEASED, attempt);
			if (way < 2)
				release(attempt, reasons[way]);
			else
				nack(attempt, 101, 0, 1, QC_DELAY_RULE);
			expect_flight(101, 0, attempt < 3 ? QC_FLIGHT_RETRY : QC_FLIGHT_EXHAUSTED, attempt);
		}
		CHECK_U64(qc_cause_without_count(machine_flight(&m, 101, 0)->cause), causes[way]);
		CHECK_U64(machine_pop(&m, 1, 0, 9, 1, true), 0);
		CHECK_U64(exhausted(), 1);
		CHECK_U64(group()->nready, 0);
		CHECK_U64(group()->nwaiting, 1);
		machine_end(&m);
	}
}

static void
test_no_limit(void)
{
	begin(-1, 0, SECOND, 101, 1);
	for (uint32_t attempt = 1; attempt <= 50; attempt++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, attempt, 1, true), 1);
		release(attempt, QC_RELEASE_EXPIRED);
	}
	expect_flight(101, 0, QC_FLIGHT_RETRY, 50);
	machine_end(&m);
}

static void
test_limit_of_zero(void)
{
	begin(0, 0, SECOND, 101, 2);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 2, true), 2);
	release(1, QC_RELEASE_EXPIRED);
	expect_flight(101, 0, QC_FLIGHT_EXHAUSTED, 1);
	expect_flight(101, 1, QC_FLIGHT_EXHAUSTED, 1);
	CHECK_U64(exhausted(), 2);
	machine_end(&m);
}

/* One second, two, four, and never more than five. */
static void
test_delay_doubles(void)
{
	static const int64_t delays[] = {1, 2, 4, 5, 5};

	begin(-1, SECOND, 5 * SECOND, 101, 1);
	for (uint32_t i = 0; i < 5; i++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, i + 1, 1, true), 1);
		release(i + 1, QC_RELEASE_ABORT);
		CHECK_U64(machine_flight(&m, 101, 0)->due, m.now + delays[i] * SECOND);
		CHECK_U64(machine_pop(&m, 1, 101, 99, 1, true), 0);
		pass(delays[i] * SECOND - 1);
		expect_flight(101, 0, QC_FLIGHT_WAITING, i + 1);
		pass(1);
		expect_flight(101, 0, QC_FLIGHT_RETRY, i + 1);
	}
	machine_end(&m);
}

/* Queue 1 without options, with a dead side queue and one message. */
static void
begin_with_defaults(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	machine_partition(&m, 1, LANE, "", QC_SIDE_DEAD);
	machine_push(&m, 1, 101, 1);
}

/* The first retry comes at once, and the other eleven take 34 minutes. */
static void
test_default_backoff(void)
{
	static const int64_t delays[] = {0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024};

	begin_with_defaults();
	for (uint32_t i = 0; i < 12; i++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, i + 1, 1, true), 1);
		release(i + 1, QC_RELEASE_ABORT);
		if (delays[i] > 0)
		{
			pass(delays[i] * SECOND - 1);
			expect_flight(101, 0, QC_FLIGHT_WAITING, i + 1);
			pass(1);
		}
		expect_flight(101, 0, QC_FLIGHT_RETRY, i + 1);
	}
	CHECK_U64(machine_pop(&m, 1, 101, 13, 1, true), 1);
	release(13, QC_RELEASE_ABORT);
	expect_flight(101, 0, QC_FLIGHT_EXHAUSTED, 13);
	machine_end(&m);
}

/* Up to 1.11, a queue without options logged four deliveries without a pause, and then a dead letter. */
static void
test_replay_of_former_defaults(void)
{
	begin_with_defaults();
	for (uint32_t attempt = 1; attempt <= 4; attempt++)
	{
		QcDeliver	deliver = {.lease = attempt, .queue = 1, .lease_us = 60 * SECOND};
		QcDeliverItem run = {.partition = 101, .first = 0, .count = 1, .attempt = attempt};

		machine_op_effect(&m, QC_EFFECT_DELIVER, &deliver, &run, sizeof(run), 1);
		(void) machine_log(&m, 0, true, NULL);
		expect_flight(101, 0, QC_FLIGHT_LEASED, attempt);
		release(attempt, QC_RELEASE_ABORT);
	}
	expect_flight(101, 0, QC_FLIGHT_WAITING, 4);
	move(101, 0, LANE);
	pass(3600 * SECOND);
	CHECK(machine_flight(&m, 101, 0) == NULL);
	CHECK_U64(group()->nwaiting + group()->nready + group()->nleased, 0);
	CHECK_U64(qc_partition_by_id(m.st, LANE)->stable, 1);
	machine_end(&m);
}

static void
test_delay_above_its_cap(void)
{
	begin(-1, 10 * SECOND, 3 * SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	release(1, QC_RELEASE_ABORT);
	CHECK_U64(machine_flight(&m, 101, 0)->due, m.now + 3 * SECOND);
	machine_end(&m);
}

/* The default of retry_delay_max ends the doubling, and does not cut the first wait. */
static void
test_delay_above_the_default_cap(void)
{
	begin(-1, QC_DAY, QC_HOUR, 101, 1);
	qc_queue_by_id(m.st, 1)->options.set &= ~QC_OPTION_BIT(QC_OPT_RETRY_DELAY_MAX);
	for (uint32_t i = 1; i <= 2; i++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, i, 1, true), 1);
		release(i, QC_RELEASE_ABORT);
		CHECK_U64(machine_flight(&m, 101, 0)->due, m.now + QC_DAY);
		pass(QC_DAY);
	}
	machine_end(&m);
}

/* The jitter spreads waits evenly, also at their cap, and anew for each attempt. A named delay is exact. */
static void
test_jitter(void)
{
	int64_t		waits[2][1000];

	begin(-1, 100 * SECOND, 100 * SECOND, 101, 1000);
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_RETRY_JITTER] = 40;
	for (uint32_t attempt = 0; attempt < 2; attempt++)
	{
		uint32_t	quarters[4] = {0};

		for (uint32_t i = 0; i < 1000; i++)
		{
			CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
			release(1, QC_RELEASE_ABORT);
		}
		for (uint32_t i = 0; i < 1000; i++)
		{
			int64_t		wait = waits[attempt][i] = machine_flight(&m, 101, i)->due - m.now;

			if (CHECK(wait > 60 * SECOND && wait <= 100 * SECOND))
				quarters[(100 * SECOND - wait) / (10 * SECOND)]++;
			CHECK(attempt == 0 || wait != waits[0][i]);
		}
		for (int i = 0; i < 4; i++)
			CHECK(quarters[i] > 200 && quarters[i] < 300);
		pass(100 * SECOND);
	}
	machine_push(&m, 1, ORDERED, 1);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 1, 1, true), 1);
	nack(1, ORDERED, 0, 1, 7 * SECOND);
	CHECK_U64(machine_flight(&m, ORDERED, 0)->due, m.now + 7 * SECOND);
	machine_end(&m);
}

/* A delay that the consumer names counts, zero included. */
static void
test_delay_of_a_nack(void)
{
	begin(-1, SECOND, 5 * SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	nack(1, 101, 0, 1, 0);
	expect_flight(101, 0, QC_FLIGHT_RETRY, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 2, 1, true), 1);
	nack(2, 101, 0, 1, 77 * SECOND);
	CHECK_U64(machine_flight(&m, 101, 0)->due, m.now + 77 * SECOND);
	machine_end(&m);
}

/* Apply a nack with a delay of 20 s as a start does that comes so much later, and return the seconds until the retry. */
static int
seconds_after_replay(int64_t later)
{
	QcNack		nacked = {.lease = 1, .delay_us = 20 * SECOND};
	QcNackItem	item = {.partition = 101, .first = 0, .count = 1};
	uint8_t		bytes[100];
	QcWriter	w;
	QcReader	r;
	QcEffect	effect;
	QcApply		apply;
	int			seconds = 0;

	begin(-1, SECOND, SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	apply = (QcApply) {.seq = m.st->seq + 1, .created_at = m.now, .recovering = true, .immediate = true};
	m.now += later;
	machine_reload(&m);
	apply.monotonic = m.monotonic;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_effect_put(&w, QC_EFFECT_NACK, &nacked, 1);
	qc_effect_put_item(&w, QC_EFFECT_NACK, &item);
	qc_reader_init(&r, bytes, w.len);
	CHECK_U64(qc_effect_get(&r, &effect, &m.err), QC_OK);
	CHECK(qc_apply_begin(m.st, &apply));
	CHECK_U64(qc_apply_effect(m.st, &apply, &effect, &m.err), QC_OK);
	for (pass(2 * QC_TICK_US); machine_flight(&m, 101, 0)->state == QC_FLIGHT_WAITING && seconds < 100; seconds++)
		pass(SECOND);
	machine_end(&m);
	return seconds;
}

/* A replay neither starts a delay again, nor lengthens it if the clock has been set back. */
static void
test_delay_in_a_replay(void)
{
	CHECK_U64(seconds_after_replay(0), 20);
	CHECK_U64(seconds_after_replay(15 * SECOND), 5);
	CHECK_U64(seconds_after_replay(300 * SECOND), 0);
	CHECK_U64(seconds_after_replay(-30 * SECOND), 20);
}

/* In order only the lowest message of what comes back is charged, and waits. */
static void
test_ordered_charges_the_lowest(void)
{
	begin(3, SECOND, 60 * SECOND, ORDERED, 4);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 1, 4, true), 4);
	machine_ack(&m, 1, ORDERED, 0, 1);
	release(1, QC_RELEASE_EXPIRED);
	CHECK(machine_flight(&m, ORDERED, 0) == NULL);
	expect_flight(ORDERED, 1, QC_FLIGHT_WAITING, 1);
	expect_flight(ORDERED, 2, QC_FLIGHT_RETRY, 0);
	expect_flight(ORDERED, 3, QC_FLIGHT_RETRY, 0);

	/* nothing overtakes it */
	CHECK_U64(machine_pop(&m, 1, 0, 2, 4, true), 0);
	pass(SECOND);
	CHECK_U64(machine_pop(&m, 1, 0, 2, 4, true), 3);
	expect_flight(ORDERED, 1, QC_FLIGHT_LEASED, 2);
	expect_flight(ORDERED, 2, QC_FLIGHT_LEASED, 1);
	expect_flight(ORDERED, 3, QC_FLIGHT_LEASED, 1);

	/* given back from the middle on: the lowest one named is charged */
	nack(2, ORDERED, 2, QC_NACK_REST, QC_DELAY_RULE);
	expect_flight(ORDERED, 1, QC_FLIGHT_LEASED, 2);
	expect_flight(ORDERED, 2, QC_FLIGHT_WAITING, 1);
	expect_flight(ORDERED, 3, QC_FLIGHT_RETRY, 0);
	CHECK_U64(qc_queue_by_id(m.st, 1)->nacked, 2);
	machine_end(&m);
}

/*
 * A replay may meet the end of a lease before it knows that an entry has acknowledged from it.	The number of messages in
 * the release tells that it had: what remained is charged as it was then.
 */
static void
test_release_before_the_decision(void)
{
	QcAck		ack = {.lease = 1, .group = QC_DEFAULT_GROUP};
	QcAckItem	first = {.partition = ORDERED, .first = 0, .count = 1};
	QcRelease	effect = {.lease = 1, .delay_us = QC_DELAY_RULE, .reason = QC_RELEASE_EXPIRED};

	for (uint32_t messages = 2; messages <= 3; messages++)
	{
		QcUnsettled *unsettled;

		begin(3, 0, SECOND, ORDERED, 3);
		CHECK_U64(machine_pop(&m, 1, ORDERED, 1, 3, true), 3);
		machine_op_effect(&m, QC_EFFECT_ACK, &ack, &first, sizeof(first), 1);
		unsettled = machine_log(&m, 30, false, NULL);
		effect.messages = messages;
		machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
		(void) machine_log(&m, 0, true, NULL);

		/* two were left, so it had committed; three, so it had not */
		expect_flight(ORDERED, 0, QC_FLIGHT_RETRY, messages == 2 ? 0 : 1);
		expect_flight(ORDERED, 1, QC_FLIGHT_RETRY, messages == 2 ? 1 : 0);
		expect_flight(ORDERED, 2, QC_FLIGHT_RETRY, 0);
		CHECK_U64(qc_queue_by_id(m.st, 1)->expired, messages);
		machine_settle(&m, unsettled, messages == 2);
		CHECK((machine_flight(&m, ORDERED, 0) == NULL) == (messages == 2));
		machine_end(&m);
	}
}

/* With no retry at all, a failing message takes none of those behind it along. */
/* A transaction that acknowledges one message of lease 7, not settled. */
static QcUnsettled *
acknowledge(uint64_t xid, uint64_t partition, uint64_t position)
{
	QcAck		ack = {.lease = 7, .group = QC_DEFAULT_GROUP};
	QcAckItem	item = {.partition = partition, .first = position, .count = 1};

	machine_op_effect(&m, QC_EFFECT_ACK, &ack, &item, sizeof(item), 1);
	return machine_log(&m, xid, false, NULL);
}

/*
 * Replay of a release after two answers, of which one was rolled back before it and the other one committed: what was not
 * acknowledged has used up its attempt.
 */
static void
expect_release_after_rollback(uint64_t partition)
{
	QcRelease	effect = {.lease = 7, .reason = QC_RELEASE_EXPIRED, .messages = 2};
	QcUnsettled *first;
	QcUnsettled *second;

	begin(-1, 0, 0, partition, 3);
	CHECK_U64(machine_pop(&m, 1, partition, 7, 3, true), 3);
	first = acknowledge(30, partition, 0);
	second = acknowledge(31, partition, 1);
	machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
	machine_settle(&m, first, false);
	machine_settle(&m, second, true);
	expect_flight(partition, 0, QC_FLIGHT_RETRY, 1);
	CHECK(machine_flight(&m, partition, 1) == NULL);
	expect_flight(partition, 2, QC_FLIGHT_RETRY, 1);
	machine_end(&m);
}

static void
test_release_after_a_rollback(void)
{
	expect_release_after_rollback(101);
	expect_release_after_rollback(ORDERED);
}

static void
test_ordered_limit_of_zero(void)
{
	begin(0, 0, SECOND, ORDERED, 3);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 1, 3, true), 3);
	release(1, QC_RELEASE_EXPIRED);
	expect_flight(ORDERED, 0, QC_FLIGHT_EXHAUSTED, 1);
	expect_flight(ORDERED, 1, QC_FLIGHT_RETRY, 0);
	CHECK_U64(exhausted(), 1);
	CHECK_U64(machine_pop(&m, 1, 0, 2, 3, true), 0);
	move(ORDERED, 0, LANE);
	CHECK(machine_flight(&m, ORDERED, 0) == NULL);
	CHECK_U64(machine_pop(&m, 1, 0, 2, 3, true), 2);
	expect_flight(ORDERED, 1, QC_FLIGHT_LEASED, 1);
	machine_end(&m);
}

/* One lease over two ordered partitions: each has its lowest message. */
static void
test_lease_over_two_partitions(void)
{
	QcDeliver	deliver = {.lease = 5, .queue = 1, .lease_us = 60 * SECOND};
	QcDeliverItem runs[] = {{.partition = ORDERED, .first = 0, .count = 2, .attempt = 1},
		{.partition = ORDERED + 1, .first = 0, .count = 2, .attempt = 1}};

	begin(0, 0, SECOND, ORDERED, 2);
	machine_partition(&m, 1, ORDERED + 1, "q", QC_SIDE_NONE);
	machine_push(&m, 1, ORDERED + 1, 2);
	machine_op_effect(&m, QC_EFFECT_DELIVER, &deliver, runs, sizeof(runs[0]), 2);
	(void) machine_log(&m, 0, true, NULL);
	release(5, QC_RELEASE_EXPIRED);
	expect_flight(ORDERED, 0, QC_FLIGHT_EXHAUSTED, 1);
	expect_flight(ORDERED, 1, QC_FLIGHT_RETRY, 0);
	expect_flight(ORDERED + 1, 0, QC_FLIGHT_EXHAUSTED, 1);
	expect_flight(ORDERED + 1, 1, QC_FLIGHT_RETRY, 0);
	machine_end(&m);
}

/* Where order does not count, a exhausted message holds up nobody. */
static void
test_others_go_on(void)
{
	begin(0, 0, SECOND, 101, 3);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	release(1, QC_RELEASE_EXPIRED);
	CHECK_U64(machine_pop(&m, 1, 101, 2, 5, true), 2);
	CHECK(machine_flight(&m, 101, 1)->state == QC_FLIGHT_LEASED);
	CHECK(machine_flight(&m, 101, 2)->state == QC_FLIGHT_LEASED);
	machine_end(&m);
}

static void
test_move_counts(void)
{
	QcPartition *side;

	begin(0, 0, SECOND, 101, 2);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 2, true), 2);
	release(1, QC_RELEASE_EXPIRED);

	/* not the head of the list, then the head */
	move(101, 1, LANE);
	move(101, 0, LANE);
	side = qc_partition_by_id(m.st, LANE);
	CHECK_U64(exhausted(), 0);
	CHECK_U64(side->nitems, 2);
	CHECK_U64(qc_side_seek(m.st, side, 0, 0)->origin, 1);
	CHECK_U64(qc_side_seek(m.st, side, 1, 0)->origin, 0);
	CHECK_U64(qc_side_seek(m.st, side, 1, 0)->reason, QC_DEAD_EXPIRED);
	CHECK_U64(qc_queue_by_id(m.st, 1)->dead, 2);
	CHECK_U64(qc_queue_by_id(m.st, 1)->dropped, 0);
	CHECK_U64(group()->nwaiting, 0);
	CHECK_U64(m.st->mem.pools[QC_CLASS_FLIGHT].nused, 0);
	machine_end(&m);
}

static void
test_drop_counts(void)
{
	begin(0, 0, SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	release(1, QC_RELEASE_EXPIRED);
	move(101, 0, 0);
	CHECK(machine_flight(&m, 101, 0) == NULL);
	CHECK_U64(exhausted(), 0);
	CHECK_U64(qc_queue_by_id(m.st, 1)->dead, 0);
	CHECK_U64(qc_queue_by_id(m.st, 1)->dropped, 1);
	machine_reload(&m);
	CHECK_U64(qc_queue_by_id(m.st, 1)->dropped, 1);
	machine_end(&m);
}

/* Attempts, causes and due times are in the checkpoint, and so is who is exhausted. */
static void
test_checkpoint(void)
{
	begin(1, SECOND, SECOND, 101, 3);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	release(1, QC_RELEASE_EXPIRED);
	pass(SECOND);
	CHECK_U64(machine_pop(&m, 1, 101, 2, 3, true), 3);
	nack(2, 101, 1, 1, 10 * SECOND);
	release(2, QC_RELEASE_EXPIRED);
	machine_reload(&m);
	expect_flight(101, 0, QC_FLIGHT_EXHAUSTED, 2);
	CHECK_U64(qc_cause_expiries(machine_flight(&m, 101, 0)->cause), 2);
	expect_flight(101, 1, QC_FLIGHT_WAITING, 1);
	CHECK_U64(machine_flight(&m, 101, 1)->cause, QC_DEAD_NACKED);
	CHECK_U64(machine_flight(&m, 101, 1)->due, m.now + 10 * SECOND);
	expect_flight(101, 2, QC_FLIGHT_WAITING, 1);
	CHECK_U64(exhausted(), 1);
	CHECK_U64(group()->nwaiting, 3);

	/* A lower limit ends no message that waits. */
	qc_queue_by_id(m.st, 1)->options.value[QC_OPT_RETRY_LIMIT] = 0;
	qc_queue_by_id(m.st, 1)->options.set |= 1u << QC_OPT_RETRY_LIMIT;
	qc_dirty_queue(m.st, qc_queue_by_id(m.st, 1));
	machine_reload(&m);
	CHECK_U64(exhausted(), 1);
	expect_flight(101, 1, QC_FLIGHT_WAITING, 1);
	expect_flight(101, 2, QC_FLIGHT_WAITING, 1);
	machine_end(&m);
}

/* One that cannot be moved comes back into the list later; it holds up neither the others nor the end of its queue. */
static void
test_defer(void)
{
	begin(0, 0, SECOND, 101, 2);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 2, true), 2);
	release(1, QC_RELEASE_EXPIRED);
	CHECK(qc_flight_defer(m.st, machine_flight(&m, 101, 0), SECOND, m.monotonic));
	CHECK_U64(exhausted(), 1);
	CHECK(m.st->exhausted.head == QC_REF(m.st, machine_flight(&m, 101, 1)));
	pass(SECOND);
	CHECK_U64(exhausted(), 2);
	expect_flight(101, 0, QC_FLIGHT_EXHAUSTED, 1);

	/* deferred again, and moved all the same */
	CHECK(qc_flight_defer(m.st, machine_flight(&m, 101, 0), SECOND, m.monotonic));
	move(101, 0, LANE);
	CHECK(machine_flight(&m, 101, 0) == NULL);
	CHECK_U64(m.st->ntimers, 0);
	machine_end(&m);
}

/* A message that was put off is in no list when a purge of its queue is noticed by its timer; that of another queue is. */
static void
test_defer_and_purge(void)
{
	QcOptions	options;

	begin(0, 0, SECOND, 101, 1);
	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT;
	options.value[QC_OPT_RETRY_LIMIT] = 0;
	machine_queue(&m, 2, &options);
	machine_push(&m, 2, 102, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	CHECK_U64(machine_pop(&m, 2, 102, 2, 1, true), 1);
	release(1, QC_RELEASE_EXPIRED);
	CHECK(qc_flight_defer(m.st, machine_flight(&m, 101, 0), SECOND, m.monotonic));
	release(2, QC_RELEASE_EXPIRED);
	qc_purge_queue(m.st, qc_queue_by_id(m.st, 1), (QcPurgeKept) {0});
	pass(SECOND);
	CHECK(machine_flight(&m, 101, 0) == NULL);
	CHECK_U64(exhausted(), 1);
	CHECK(m.st->exhausted.head == QC_REF(m.st, machine_flight(&m, 102, 0)));
	CHECK_U64(m.st->ntimers, 0);
	machine_end(&m);
}

/* Two messages fail, and are then released with a delay: the first as version 1.4 logged it, and the second as today. */
static void
test_purge_of_postponed_failures(void)
{
	for (int reloads = 0; reloads < 2; reloads++)
	{
		begin(5, 0, SECOND, 101, 2);
		CHECK_U64(machine_pop(&m, 1, 101, 1, 2, true), 2);
		nack(1, 101, 0, 2, 0);
		CHECK_U64(machine_pop(&m, 1, 101, 2, 2, true), 2);
		for (uint64_t position = 0; position < 2; position++)
		{
			QcNack		effect = {.lease = 2, .delay_us = QC_HOUR, .spared = position == 0 ? 1 : QC_NACK_POSTPONES};
			QcNackItem	item = {.partition = 101, .first = position, .count = 1};

			machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
			(void) machine_log(&m, 0, true, NULL);
		}
		if (reloads > 0)
			machine_reload(&m);
		machine_op_effect(&m, QC_EFFECT_PURGE, &(QcPurge) {.queue = 1, .entry = QC_PURGE_REQUEST}, NULL, 0, 0);
		machine_settle(&m, machine_log(&m, 7, false, NULL), true);
		CHECK(machine_flight(&m, 101, 0) == NULL);
		expect_flight(101, 1, QC_FLIGHT_WAITING, 1);
		machine_end(&m);
	}
}

/* After a crash the log may tell that it was delivered once more, under another limit. */
static void
test_replay_under_another_limit(void)
{
	QcDeliver	deliver = {.lease = 5, .queue = 1, .lease_us = 60 * SECOND};
	QcDeliverItem run = {.partition = 101, .first = 0, .count = 1, .attempt = 2};

	begin(0, 0, SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	release(1, QC_RELEASE_EXPIRED);
	machine_op_effect(&m, QC_EFFECT_DELIVER, &deliver, &run, sizeof(run), 1);
	(void) machine_log(&m, 0, true, NULL);
	expect_flight(101, 0, QC_FLIGHT_LEASED, 2);
	CHECK_U64(exhausted(), 0);
	CHECK_U64(group()->nwaiting, 0);
	CHECK_U64(group()->nready, 0);
	CHECK_U64(group()->nleased, 1);
	machine_end(&m);
}

/* The limit was raised while it was waiting: it lives. */
static void
test_revive(void)
{
	begin(0, 0, SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	release(1, QC_RELEASE_EXPIRED);
	qc_flight_revive(m.st, machine_flight(&m, 101, 0));
	CHECK_U64(exhausted(), 0);
	CHECK_U64(group()->nready, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 2, 1, true), 1);
	expect_flight(101, 0, QC_FLIGHT_LEASED, 2);
	machine_end(&m);
}

/* Whoever runs the timers is called for it. */
static void
test_alarm(void)
{
	begin(0, 0, SECOND, 101, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 1, true), 1);
	(void) qc_timers_rest(m.st);
	release(1, QC_RELEASE_EXPIRED);
	CHECK_U64(m.st->alarm, 1);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_limit);
	UNIT_RUN(test_no_limit);
	UNIT_RUN(test_limit_of_zero);
	UNIT_RUN(test_delay_doubles);
	UNIT_RUN(test_default_backoff);
	UNIT_RUN(test_replay_of_former_defaults);
	UNIT_RUN(test_delay_above_its_cap);
	UNIT_RUN(test_delay_above_the_default_cap);
	UNIT_RUN(test_jitter);
	UNIT_RUN(test_delay_of_a_nack);
	UNIT_RUN(test_delay_in_a_replay);
	UNIT_RUN(test_ordered_charges_the_lowest);
	UNIT_RUN(test_release_before_the_decision);
	UNIT_RUN(test_release_after_a_rollback);
	UNIT_RUN(test_ordered_limit_of_zero);
	UNIT_RUN(test_lease_over_two_partitions);
	UNIT_RUN(test_others_go_on);
	UNIT_RUN(test_move_counts);
	UNIT_RUN(test_drop_counts);
	UNIT_RUN(test_checkpoint);
	UNIT_RUN(test_defer);
	UNIT_RUN(test_defer_and_purge);
	UNIT_RUN(test_purge_of_postponed_failures);
	UNIT_RUN(test_replay_under_another_limit);
	UNIT_RUN(test_revive);
	UNIT_RUN(test_alarm);
	return unit_end();
}
