/*
 * test_discard.c
 *		Cancelled and expired messages (core/delivery/discard.h), and the bounded searches that find delayed ones.
 */
#include "cancel.h"
#include "machine.h"
#include "portrait.h"
#include "unit.h"

#include <stdlib.h>

#include "core/delivery/delay.h"
#include "core/delivery/discard.h"

#define PARTITION	101
#define LANE		500
#define HOUR		INT64_C(3600000000)

static Machine m;

static void
begin(void)
{
	machine_begin(&m);
	m.st->wall_offset = m.now - m.monotonic;
	machine_queue(&m, 1, NULL);
	machine_partition(&m, 1, LANE, "", QC_SIDE_DELAY);
}

/* The counts are right, and a checkpoint keeps the state. */
static void
end(void)
{
	char	   *before = portrait(m.st);
	char	   *after;

	CHECK(portrait_counts(m.st));
	machine_reload(&m);
	after = portrait(m.st);
	CHECK(portrait_same(after, before, "after a checkpoint"));
	free(before);
	free(after);
	machine_end(&m);
}

static void
log_effect(QcEffectKind kind, const void *fixed, const void *item, size_t item_size)
{
	machine_op_effect(&m, kind, fixed, item, item_size, item != NULL);
	(void) machine_log(&m, 0, true, NULL);
}

static bool
cancel(uint64_t partition, uint64_t position)
{
	QcCancel	effect = {.side = partition, .position = position};

	if (!cancel_is_possible(m.st, partition, position))
		return false;
	log_effect(QC_EFFECT_CANCEL, &effect, NULL, 0);
	return true;
}

/* Returns how many messages the queue has dropped so far. */
static uint64_t
expire(uint64_t lease, uint64_t first, uint32_t count)
{
	QcExpire	effect = {.lease = lease};
	QcExpireItem item = {.partition = PARTITION, .first = first, .count = count};

	log_effect(QC_EFFECT_EXPIRE, &effect, &item, sizeof(item));
	return qc_queue_by_id(m.st, 1)->dropped;
}

static void
retry_in_an_hour(uint64_t lease, uint64_t position)
{
	QcNack		effect = {.lease = lease, .delay_us = HOUR};
	QcNackItem	item = {.partition = PARTITION, .first = position, .count = 1};

	log_effect(QC_EFFECT_NACK, &effect, &item, sizeof(item));
}

/* 0 is done, 1 is leased, 2 waits for a retry, 3 to 6 are ready. */
static void
begin_with_every_kind(void)
{
	begin();
	machine_push(&m, 1, PARTITION, 7);
	CHECK_U64(machine_pop(&m, 1, PARTITION, 7, 3, true), 3);
	machine_ack(&m, 7, PARTITION, 0, 1);
	retry_in_an_hour(7, 2);
}

static void
test_cancel_in_partition(void)
{
	begin_with_every_kind();
	CHECK(!cancel(PARTITION, 0) && !cancel(PARTITION, 1) && !cancel(PARTITION, 7));
	CHECK(cancel(PARTITION, 2) && cancel(PARTITION, 3) && cancel(PARTITION, 5));
	CHECK(!cancel(PARTITION, 2) && !cancel(PARTITION, 5));
	CHECK(machine_flight(&m, PARTITION, 2) == NULL);
	CHECK_U64(machine_pop(&m, 1, PARTITION, 8, 10, true), 2);
	CHECK(machine_flight(&m, PARTITION, 4) != NULL && machine_flight(&m, PARTITION, 6) != NULL);
	end();
}

/* An expiry neither passes over a ready message, nor takes one from another lease, nor counts one twice. */
static void
test_expire(void)
{
	begin_with_every_kind();
	CHECK_U64(expire(0, 5, 1), 0);
	CHECK_U64(expire(0, 0, 5), 3);
	CHECK_U64(expire(0, 0, 5), 3);
	CHECK_U64(machine_pop(&m, 1, PARTITION, 8, 10, true), 2);
	CHECK_U64(expire(8, 1, 5), 4);
	CHECK(machine_flight(&m, PARTITION, 1) != NULL);
	CHECK_U64(qc_lease_by_id(m.st, 8)->taken, 1);
	CHECK_U64(expire(8, 6, 1), 5);
	CHECK(qc_lease_by_id(m.st, 8) == NULL);
	end();
}

/* As a replay meets it: the expiry comes before the rollback of the entry in front of its messages. */
static void
test_expire_behind_undecided(void)
{
	QcUnsettled *unsettled;

	begin();
	machine_op_push(&m, PARTITION, 1, 3);
	unsettled = machine_log(&m, 0, false, NULL);
	machine_push(&m, 1, PARTITION, 3);
	CHECK_U64(expire(0, 3, 2), 2);
	machine_settle(&m, unsettled, false);
	CHECK_U64(machine_pop(&m, 1, PARTITION, 8, 10, true), 1);
	CHECK(machine_flight(&m, PARTITION, 5) != NULL);
	end();
}

static void
test_retry_ends_with_ttl(void)
{
	begin_with_every_kind();
	machine_flight(&m, PARTITION, 1)->expires_at = m.now + HOUR / 2;
	retry_in_an_hour(7, 1);
	CHECK(machine_flight(&m, PARTITION, 1)->due == m.now + HOUR / 2);
	CHECK(machine_flight(&m, PARTITION, 2)->due >= m.now + HOUR);
	end();
}

/* Push delayed messages whose hashes count up from this one; returns the side queue. */
static QcPartition *
delay(uint32_t count, uint32_t hash)
{
	m.next_hash = hash;
	machine_op_delay(&m, LANE, 1, count, PARTITION, m.now + HOUR);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	return qc_partition_by_id(m.st, LANE);
}

/* Each of 2,000 is found in a few steps, also after a start; equal hashes come in turn. */
static void
test_find_by_hash(void)
{
	QcPartition *side;

	begin();
	(void) delay(2000, 0);
	machine_reload(&m);
	side = delay(1, 77);
	for (uint32_t hash = 0; hash < 2000; hash++)
	{
		uint64_t	steps = m.st->steps;

		CHECK(qc_side_by_hash(m.st, side, hash, 0) == qc_side_find(m.st, side, hash));
		CHECK(m.st->steps - steps <= 10);
	}
	CHECK_U64(qc_side_by_hash(m.st, side, 77, 78)->position, 2000);
	CHECK(cancel(LANE, 77) && cancel(LANE, 2000));
	CHECK(qc_side_by_hash(m.st, side, 77, 0) == NULL);
	CHECK_U64(m.st->delayed_ids.count, 1999);
	end();
}

/* Walk the rest of one partition's messages in slices of four, and return their positions as bits. */
static uint64_t
positions_for(uint64_t target, QcDelayPlace place, uint64_t position)
{
	QcSideItem *items[4];
	uint64_t	found = 0;

	while (position != QC_SIDE_END)
	{
		uint32_t	n = qc_delay_slice_of(m.st, target, &place, &position, items, 4);

		for (uint32_t i = 0; i < n; i++)
		{
			CHECK(found >> items[i]->position == 0);
			found |= UINT64_C(1) << items[i]->position;
		}
	}
	return found;
}

/* The messages of a partition are found in order, although another's share their bucket and some leave. */
static void
test_find_by_target(void)
{
	QcSideItem *items[4];
	QcDelayPlace place = {0};
	uint64_t	position = 0;
	uint64_t	other = 1000;

	begin();
	while (qc_table_bucket(m.st, &m.st->delayed_targets, qc_hash_id(other)) !=
		   qc_table_bucket(m.st, &m.st->delayed_targets, qc_hash_id(PARTITION)))
		other++;
	machine_partition(&m, 1, other, "other", QC_SIDE_NONE);
	(void) delay(6, 0);
	machine_op_delay(&m, LANE, 1, 6, other, m.now + HOUR);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	machine_reload(&m);
	(void) delay(4, 100);
	CHECK_U64(positions_for(PARTITION, place, 0), 0xf03f);
	CHECK_U64(positions_for(other, place, 0), 0x0fc0);

	CHECK_U64(qc_delay_slice_of(m.st, PARTITION, &place, &position, items, 4), 4);
	CHECK(cancel(LANE, 0) && cancel(LANE, 4) && cancel(LANE, 15));
	CHECK_U64(positions_for(PARTITION, place, position), 0x7020);
	for (position = 0; position < 16; position++)
		(void) cancel(LANE, position);
	CHECK_U64(positions_for(PARTITION, (QcDelayPlace) {0}, 0), 0);
	CHECK_U64(m.st->delayed_targets.count, 0);
	end();
}

/* A walk whose next items have left goes on in bounded slices. */
static void
test_slices(void)
{
	QcPartition *side;
	QcSideItem *items[4];
	uint64_t	position = 0;

	begin();
	side = delay(12, 0);
	CHECK_U64(qc_side_slice(m.st, side, &position, items, 4), 4);
	for (uint64_t p = 4; p < 10; p++)
		CHECK(cancel(LANE, p));
	CHECK_U64(qc_side_slice(m.st, side, &position, items, 4), 0);
	CHECK_U64(qc_side_slice(m.st, side, &position, items, 4), 2);
	CHECK(items[0]->position == 10 && items[1]->position == 11 && position == QC_SIDE_END);
	end();
}

/* The record of a message is found in the middle of the index without a hint. */
static void
test_locate(void)
{
	QcPartition *side = NULL;

	begin();
	for (uint32_t i = 0; i < 40; i++)
		side = delay(1, i);
	for (uint64_t position = 15; position <= 24; position += 9)
	{
		QcRef		hint = 0;
		QcLocation	location;

		CHECK(qc_index_find(m.st, side, position, &hint, &location));
		CHECK_U64(QC_AT(m.st, QcIndexEntry, hint)->first, position);
	}
	end();
}

int
main(void)
{
	UNIT_RUN(test_cancel_in_partition);
	UNIT_RUN(test_expire);
	UNIT_RUN(test_expire_behind_undecided);
	UNIT_RUN(test_retry_ends_with_ttl);
	UNIT_RUN(test_find_by_hash);
	UNIT_RUN(test_find_by_target);
	UNIT_RUN(test_slices);
	UNIT_RUN(test_locate);
	return unit_end();
}
