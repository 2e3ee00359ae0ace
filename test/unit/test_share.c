/*
 * test_share.c
 *		The shares of the state memory, when queues fill it with delayed messages.
 */
#include "machine.h"

#include <stdio.h>

#include "core/commit/charge.h"
#include "core/state/share.h"
#include "unit.h"

#define QUEUES	21
#define SIDE	1000			/* queue q has the delay side queue SIDE + q */
#define BATCH	50

static Machine m;

static void
begin(uint64_t state_bytes)
{
	machine_begin_small(&m, state_bytes);
	for (uint64_t q = 1; q <= QUEUES; q++)
	{
		machine_queue(&m, q, NULL);
		machine_partition(&m, q, SIDE + q, "", QC_SIDE_DELAY);
	}
}

/* Push one batch, and return whether it was accepted. */
static bool
delay(uint64_t q)
{
	QcStatus	status;
	QcUnsettled *entry;

	machine_op_delay(&m, SIDE + q, q, BATCH, 100 + q, m.now + 1000000000);
	m.ops[0].queue = q;
	entry = machine_log(&m, 0, false, &status);
	if (entry != NULL)
		machine_settle(&m, entry, true);
	CHECK(status == QC_OK || status == QC_FULL);
	return status == QC_OK;
}

static QcShareUse
use_of(uint64_t q)
{
	QcShareUse	use;

	qc_share_use(m.st, qc_queue_by_id(m.st, q), &use);
	return use;
}

static uint64_t
percent(int64_t bytes)
{
	return (uint64_t) ((bytes * 200 / qc_mem_usable(&m.st->mem) + 1) / 2);
}

/* The figure of a queue is about 1 when it is refused, and only then. */
static void
test_one_after_the_other(void)
{
	static const uint64_t expected[] = {80, 12, 4};

	begin(16u << 20);
	for (uint64_t q = 1; q <= 3; q++)
	{
		int64_t		room = use_of(q).room;

		CHECK(use_of(q).full < 0.01);
		while (delay(q))
			continue;
		CHECK_U64(percent(use_of(q).total), expected[q - 1]);
		CHECK_U64(percent(room), expected[q - 1]);
		CHECK(use_of(q).full > 0.98);
	}
	CHECK_U64(use_of(1).room, 0);
	CHECK_U64(m.st->largest_queue, 1);
	CHECK(!delay(1) && delay(4));
	machine_end(&m);
}

static void
test_twenty_at_once(void)
{
	bool		grown = true;

	begin(16u << 20);
	while (grown)
	{
		grown = false;
		for (uint64_t q = 1; q < QUEUES; q++)
			grown |= delay(q);
	}
	CHECK_U64(percent(qc_mem_headroom(&m.st->mem)), 5);
	CHECK_U64(percent(use_of(QUEUES).room), 2);
	CHECK(qc_share_taken(m.st) > 0.94 && qc_share_taken(m.st) < 0.96);
	machine_end(&m);
}

/* What a batch of delayed messages lacks, which the share must refuse. */
static QcLack
lack_of_delay(uint64_t q)
{
	QcPlanCharge charge = {q, QC_HOLDS_SIDE_ITEMS, 0, BATCH * qc_share_item_bytes(QC_SIDE_DELAY)};
	QcPlan		plan = {.grows = true, .charges = &charge, .ncharges = 1};
	QcLack		lack = QC_LACK_RING;

	qc_error_clear(&m.err);
	CHECK_U64(qc_charges_judge(m.st, &plan, &lack, &m.err), QC_FULL);
	return lack;
}

/* A refusal asks for eviction if many partitions can sleep, but not for the few of a healthy queue. */
static void
test_refusal_evicts(void)
{
	for (uint32_t partitions = 10; partitions <= 1000; partitions *= 100)
	{
		begin(1u << 20);
		for (uint32_t i = 0; i < partitions; i++)
		{
			char		name[16];

			snprintf(name, sizeof(name), "p%u", i);
			machine_partition(&m, 2, 2 * SIDE + i, name, QC_SIDE_NONE);
		}
		while (delay(1))
			continue;
		machine_reload(&m);
		while (delay(1))
			continue;
		CHECK_U64(lack_of_delay(1), partitions == 10 ? QC_LACK_NOTHING : QC_LACK_STATE);
		machine_end(&m);
	}
}

int
main(void)
{
	UNIT_RUN(test_one_after_the_other);
	UNIT_RUN(test_twenty_at_once);
	UNIT_RUN(test_refusal_evicts);
	return unit_end();
}
