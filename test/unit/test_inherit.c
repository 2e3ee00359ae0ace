/*
 * test_inherit.c
 *		The effects that fill a successor, with positions too large for a test with a server.
 */
#include "machine.h"
#include "portrait.h"

#define PLAIN	101
#define FAR		(UINT64_C(1) << 40)

static Machine m;

static void
hole(uint64_t first, uint64_t end)
{
	QcInheritHole effect = {PLAIN, first, end};

	machine_op_effect(&m, QC_EFFECT_INHERIT_HOLE, &effect, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

/* The messages at FAR + 0, 1, 10 and 11 are kept. The one at 2 was copied and removed again. */
static void
begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	hole(0, FAR);
	machine_push(&m, 1, PLAIN, 3);
	hole(FAR + 2, FAR + 10);
	machine_push(&m, 1, PLAIN, 2);
}

static void
test_progress(void)
{
	QcInheritCursor cursor = {.partition = PLAIN, .group = QC_DEFAULT_GROUP, .fetch = FAR + 11};
	QcInheritCursorItem items[2] = {{.position = FAR, .attempt = 20, .spared = 5, .alone = 1},
		{.position = FAR + 10, .attempt = 13, .cause = QC_CAUSE_EXHAUSTED}};

	begin();
	items[0].due = m.now + QC_HOUR;
	machine_op_effect(&m, QC_EFFECT_INHERIT_CURSOR, &cursor, items, sizeof(items[0]), 2);
	(void) machine_log(&m, 0, true, NULL);
	for (int round = 0; round < 2; round++)
	{
		const QcFlight *flight = machine_flight(&m, PLAIN, FAR);

		CHECK(portrait_counts(m.st));
		CHECK_U64(qc_queue_by_id(m.st, 1)->visible, 4);
		CHECK(flight->state == QC_FLIGHT_WAITING && flight->due == items[0].due);
		CHECK(flight->attempt == 20 && flight->spared == 5 && flight->alone == 1);
		CHECK_U64(machine_flight(&m, PLAIN, FAR + 10)->state, QC_FLIGHT_EXHAUSTED);
		if (round == 0)
			machine_reload(&m);
	}
	CHECK_U64(machine_pop(&m, 1, PLAIN, 1, 10, true), 1);
	CHECK(machine_flight(&m, PLAIN, FAR + 11) != NULL);
	machine_end(&m);
}

/* The positions of a partition that the old queue had removed as idle do not come back. */
static void
test_first_position(void)
{
	QcInheritQueue effect = {.queue = 1, .first_position = FAR};

	begin();
	machine_op_effect(&m, QC_EFFECT_INHERIT_QUEUE, &effect, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
	machine_reload(&m);
	machine_partition(&m, 1, 150, "p", QC_SIDE_NONE);
	CHECK_U64(qc_partition_by_id(m.st, 150)->next, FAR);
	machine_end(&m);
}

/* A replay refuses effects that contradict the partition. */
static void
test_misfits(void)
{
	QcApply		apply = {.recovering = true};
	QcEffect	effects[] = {
		{.kind = QC_EFFECT_INHERIT_HOLE,.u.inherit_hole = {PLAIN, FAR + 13, FAR + 14}},
		{.kind = QC_EFFECT_INHERIT_HOLE,.u.inherit_hole = {PLAIN, FAR, FAR + 11}},
		{.kind = QC_EFFECT_INHERIT_HOLE,.u.inherit_hole = {PLAIN, FAR + 12, 2 * FAR}},
		{.kind = QC_EFFECT_INHERIT_CURSOR,.u.inherit_cursor = {.partition = PLAIN, .group = QC_DEFAULT_GROUP, .fetch = FAR + 13}},
	{.kind = QC_EFFECT_INHERIT_CURSOR,.u.inherit_cursor = {.partition = PLAIN, .group = 7, .fetch = FAR}}};

	begin();
	for (size_t i = 0; i < sizeof(effects) / sizeof(effects[0]); i++)
		CHECK_U64(qc_apply_effect(m.st, &apply, &effects[i], &m.err), QC_DAMAGED);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_progress);
	UNIT_RUN(test_first_position);
	UNIT_RUN(test_misfits);
	return unit_end();
}
