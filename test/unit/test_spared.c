/*
 * test_spared.c
 *		Messages that come back through no failure of their own, and batches that fail together.
 */
#include "machine.h"

#define LANE 200
#define ORDERED 150				/* a named partition of queue 1 */
#define BATCH 6

static Machine m;

/* Queue 1 with this limit, a named partition, a dead side queue, and a batch of messages in the partition. */
static void
begin(int64_t limit, int64_t delay, uint64_t partition)
{
	QcOptions	options;

	machine_begin(&m);
	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT | 1u << QC_OPT_RETRY_DELAY;
	options.value[QC_OPT_RETRY_LIMIT] = limit;
	options.value[QC_OPT_RETRY_DELAY] = delay;
	machine_queue(&m, 1, &options);
	machine_partition(&m, 1, ORDERED, "p", QC_SIDE_NONE);
	machine_partition(&m, 1, LANE, "", QC_SIDE_DEAD);
	machine_push(&m, 1, partition, BATCH);
}

/* The lease ends as the server logs it. */
static void
release(uint64_t lease, uint8_t reason)
{
	uint32_t	n = qc_lease_by_id(m.st, lease)->nflights;
	QcRelease	effect = {.lease = lease, .delay_us = QC_DELAY_RULE, .reason = reason,
		.messages = n, .batch = n > 1};

	machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

/* All of the lease is handed back, from the first on. */
static void
hand_back(uint64_t lease, uint64_t partition, uint32_t count, uint64_t delay)
{
	QcNack		effect = {.lease = lease, .delay_us = delay, .spared = 1};
	QcNackItem	item = {.partition = partition, .first = 0, .count = count};

	machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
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

/* The only message that a pop of many takes. */
static uint64_t
pop_alone(uint64_t lease)
{
	if (!CHECK_U64(machine_pop(&m, 1, 0, lease, 100, true), 1))
		return 0;
	return QC_AT(m.st, QcFlight, qc_lease_by_id(m.st, lease)->flights.head)->position;
}

static void
acknowledge(uint64_t lease, uint64_t partition, uint64_t position)
{
	machine_ack(&m, lease, partition, position, 1);
}

/*
 * A batch fails because of number 4, again and again.	Nobody dies of the batch, even with a limit of zero; then each is handed
 * out alone, and only number 4 dies.
 */
static void
expect_one_death(uint64_t partition, int64_t limit)
{
	uint64_t	lease = 1;
	uint32_t	failures = 0;

	begin(limit, 0, partition);
	CHECK_U64(machine_pop(&m, 1, partition, lease, BATCH, true), BATCH);
	release(lease, QC_RELEASE_ABORT);
	CHECK_U64(m.st->exhausted.head, 0);
	for (uint32_t done = 0; done < BATCH - 1;)
	{
		uint64_t	position = pop_alone(++lease);

		if (position == 4)
		{
			release(lease, QC_RELEASE_ABORT);
			failures++;
			if (m.st->exhausted.head == 0)
				continue;
			CHECK_U64(QC_AT(m.st, QcFlight, m.st->exhausted.head)->position, 4);
			break;
		}
		acknowledge(lease, partition, position);
		done++;
	}
	CHECK(failures >= 1 && (int64_t) failures <= limit + 1);
	machine_end(&m);
}

static void
test_one_bad_message_costs_itself(void)
{
	for (int64_t limit = 0; limit < 3; limit++)
	{
		expect_one_death(101, limit);
		expect_one_death(ORDERED, limit);
	}
}

/* What is handed out alone comes alone, also from a pop over several partitions, and fresh messages wait for the next pop. */
static void
test_alone_ends_a_batch(void)
{
	begin(-1, 0, 101);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 2, true), 2);
	release(1, QC_RELEASE_EXPIRED);
	CHECK_U64(machine_flight(&m, 101, 0)->alone, 1);
	machine_push(&m, 1, ORDERED, 2);
	CHECK_U64(pop_alone(2), 0);
	CHECK_U64(machine_pop(&m, 1, 101, 3, 100, true), 1);
	CHECK_U64(machine_pop(&m, 1, 101, 4, 100, true), BATCH - 2);

	/* It stays so: a failure of its own does not make it sociable. */
	release(2, QC_RELEASE_CONFLICT);
	release(4, QC_RELEASE_ABORT);
	CHECK_U64(machine_flight(&m, 101, 0)->alone, 1);
	for (uint64_t lease = 5; lease < 5 + BATCH - 1; lease++)
		CHECK_U64(machine_pop(&m, 1, 101, lease, 100, true), 1);
	CHECK_U64(machine_pop(&m, 1, 0, 20, 100, true), 2);
	machine_end(&m);
}

/* Conflicts, ended sessions and crashes are not charged, wait for nothing, and are bounded. */
static void
test_spared(uint8_t reason)
{
	uint64_t	lease = 1;

	begin(1, QC_SECOND, 101);
	for (; lease <= QC_SPARED_MAX; lease++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, lease, 1, true), 1);
		release(lease, reason);
		expect_flight(101, 0, QC_FLIGHT_RETRY, 0);
		CHECK_U64(machine_flight(&m, 101, 0)->spared, lease);
	}
	CHECK_U64(machine_pop(&m, 1, 101, lease, 1, true), 1);
	release(lease, reason);
	expect_flight(101, 0, QC_FLIGHT_WAITING, 1);
	machine_end(&m);
}

static void
test_spared_and_bounded(void)
{
	test_spared(QC_RELEASE_CONFLICT);
	test_spared(QC_RELEASE_BROKEN);
	test_spared(QC_RELEASE_LOST);
}

/* A message of a batch that is never tried on its own dies in the end. */
static void
test_batch_is_bounded(void)
{
	begin(0, 0, 101);
	for (uint64_t lease = 1; lease <= QC_SPARED_MAX + 1; lease++)
	{
		QcRelease	effect = {.lease = lease, .delay_us = QC_DELAY_RULE, .reason = QC_RELEASE_ABORT,
			.messages = 1, .batch = 1};

		CHECK_U64(m.st->exhausted.head, 0);
		CHECK_U64(machine_pop(&m, 1, 101, lease, 1, true), 1);
		machine_op_effect(&m, QC_EFFECT_RELEASE, &effect, NULL, 0, 0);
		(void) machine_log(&m, 0, true, NULL);
	}
	CHECK(m.st->exhausted.head != 0);
	machine_end(&m);
}

/* Handed back: never charged, however often; in order the first one's delay holds for the partition. */
static void
test_handed_back(void)
{
	uint64_t	lease = 1;

	begin(0, 0, 101);
	for (; lease <= 3 * QC_SPARED_MAX; lease++)
	{
		CHECK_U64(machine_pop(&m, 1, 101, lease, 1, true), 1);
		hand_back(lease, 101, 1, 0);
	}
	expect_flight(101, 0, QC_FLIGHT_RETRY, 0);
	CHECK_U64(machine_flight(&m, 101, 0)->spared, 0);
	CHECK_U64(qc_queue_by_id(m.st, 1)->nacked, 0);
	machine_end(&m);

	begin(0, 0, ORDERED);
	CHECK_U64(machine_pop(&m, 1, ORDERED, lease, 3, true), 3);
	hand_back(lease, ORDERED, QC_NACK_REST, QC_SECOND);
	expect_flight(ORDERED, 0, QC_FLIGHT_WAITING, 0);
	expect_flight(ORDERED, 1, QC_FLIGHT_RETRY, 0);
	CHECK_U64(machine_pop(&m, 1, ORDERED, lease + 1, 3, true), 0);
	machine_end(&m);
}

/* What waits for a retry takes no place among what is leased. */
static void
test_waiting_is_no_work(void)
{
	begin(-1, 0, 101);
	m.st->max_leased = 4;
	for (uint64_t lease = 1; lease <= BATCH; lease++)
	{
		QcNack		effect = {.lease = lease, .delay_us = QC_SECOND};
		QcNackItem	item = {.partition = 101, .first = lease - 1, .count = 1};

		CHECK_U64(machine_pop(&m, 1, 101, lease, 1, true), 1);
		machine_op_effect(&m, QC_EFFECT_NACK, &effect, &item, sizeof(item), 1);
		(void) machine_log(&m, 0, true, NULL);
	}
	machine_push(&m, 1, 101, BATCH);
	CHECK_U64(machine_pop(&m, 1, 101, 20, 100, true), 4);
	CHECK_U64(qc_group_by_id(m.st, qc_queue_by_id(m.st, 1), QC_DEFAULT_GROUP)->nfull, 1);
	CHECK_U64(machine_pop(&m, 1, 101, 21, 100, true), 0);
	acknowledge(20, 101, BATCH);
	CHECK_U64(machine_pop(&m, 1, 101, 22, 100, true), 1);
	machine_end(&m);
}

/* Both are kept by checkpoints. */
static void
test_checkpoint(void)
{
	begin(-1, 0, 101);
	CHECK_U64(machine_pop(&m, 1, 101, 1, 2, true), 2);
	release(1, QC_RELEASE_CONFLICT);
	machine_reload(&m);
	for (uint64_t position = 0; position < 2; position++)
	{
		expect_flight(101, position, QC_FLIGHT_RETRY, 0);
		CHECK_U64(machine_flight(&m, 101, position)->spared, 1);
		CHECK_U64(machine_flight(&m, 101, position)->alone, 1);
	}
	CHECK_U64(pop_alone(2), 0);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_one_bad_message_costs_itself);
	UNIT_RUN(test_alone_ends_a_batch);
	UNIT_RUN(test_spared_and_bounded);
	UNIT_RUN(test_batch_is_bounded);
	UNIT_RUN(test_handed_back);
	UNIT_RUN(test_waiting_is_no_work);
	UNIT_RUN(test_checkpoint);
	return unit_end();
}
