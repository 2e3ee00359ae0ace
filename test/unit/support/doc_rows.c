/*
 * doc_rows.c
 *		One fixed example of every kind of checkpoint row.
 */
#include "doc_rows.h"

#include <string.h>

#include "machine.h"

#define DEAD_SIDE	200
#define DELAY_SIDE	201
#define NAMED		202

const DocRow doc_rows[DOC_ROWS] = {
	{"row mark", QC_ROW_MARK, 0, DOC_PLAIN},
	{"row log", QC_ROW_LOG, 1, DOC_PLAIN},
	{"row queue", QC_ROW_QUEUE, 0, DOC_PLAIN},
	{"row group", QC_ROW_GROUP, 1, DOC_PLAIN},
	{"row partition", QC_ROW_PARTITION, 3, DOC_PLAIN},
	{"row lease", QC_ROW_LEASE, 0, DOC_PLAIN},
	{"row cursor", QC_ROW_CURSOR, 0, DOC_PLAIN},
	{"row open entry", QC_ROW_UNSETTLED, 0, DOC_PLAIN},
	{"row dead letter", QC_ROW_SIDE_ITEM, 0, DOC_PLAIN},
	{"row delayed message", QC_ROW_SIDE_ITEM, 1, DOC_PLAIN},
	{"row group with definition", QC_ROW_GROUP, 1, DOC_DEFINED},
	{"row open entry with definition", QC_ROW_UNSETTLED, 1, DOC_DEFINED},
	{"row cursor with exhausted flight", QC_ROW_CURSOR, 0, DOC_EXHAUSTED},
	{"row partition with raises", QC_ROW_PARTITION, 3, DOC_RAISED}
};

/* A queue of everything: a group, a lease, a dead letter, a delayed message, an entry that is not settled. */
static void
play(Machine *m)
{
	QcGroupCreate group = {.group = 1, .queue = 1, .start = QC_START_TIME, .start_at = 1700000000000000,
		.name = {(const uint8_t *) "g", 1}};
	QcDead		dead = {.lease = 7, .group = QC_DEFAULT_GROUP, .partition = 101, .position = 1,
		.attempt = 1, .side = DEAD_SIDE, .cause = QC_DEAD_REJECTED};

	machine_queue(m, 1, NULL);
	machine_partition(m, 1, DEAD_SIDE, "*", QC_SIDE_DEAD);
	machine_partition(m, 1, DELAY_SIDE, "\001delay", QC_SIDE_DELAY);
	machine_partition(m, 1, NAMED, "p", QC_SIDE_NONE);
	machine_op_effect(m, QC_EFFECT_GROUP_CREATE, &group, NULL, 0, 0);
	(void) machine_log(m, 0, true, NULL);
	machine_push(m, 1, 101, 4);
	(void) machine_pop(m, 1, 101, 7, 3, true);
	machine_op_dead(m, &dead, 1);
	machine_settle(m, machine_log(m, 0, false, NULL), true);
	machine_op_delay(m, DELAY_SIDE, 1, 1, NAMED, 1700000000000000);
	machine_settle(m, machine_log(m, 0, false, NULL), true);
	machine_op_push(m, NAMED, 1, 2);
	(void) machine_log(m, UINT64_C(0x100000002), false, NULL);
}

/* The group is paused with a retry_limit of 3, and an entry that is not settled resumes it. */
static void
play_definitions(Machine *m)
{
	static const uint8_t options[] = {QC_OPT_RETRY_LIMIT, 3, 0, 0, 0, 0, 0, 0, 0};
	QcGroupAlter alter = {.queue = 1, .flags = QC_QUEUE_NO_POP, .name = {(const uint8_t *) "g", 1}, .options = {options, sizeof(options)}};

	machine_op_effect(m, QC_EFFECT_GROUP_ALTER, &alter, NULL, 0, 0);
	(void) machine_log(m, 0, true, NULL);
	alter.flags = 0;
	machine_op_effect(m, QC_EFFECT_GROUP_ALTER, &alter, NULL, 0, 0);
	(void) machine_log(m, UINT64_C(0x100000003), false, NULL);
}

/* The leases of two messages expire so often that they use up their attempts. */
static void
play_expiries(Machine *m)
{
	qc_queue_by_id(m->st, 1)->options.value[QC_OPT_RETRY_LIMIT] = 1;
	for (uint64_t lease = 7; lease <= 8; lease++)
	{
		QcRelease	release = {.lease = lease, .reason = QC_RELEASE_EXPIRED, .messages = 2};

		if (qc_lease_by_id(m->st, lease) == NULL)
			(void) machine_pop(m, 1, 101, lease, 2, true);
		machine_op_effect(m, QC_EFFECT_RELEASE, &release, NULL, 0, 0);
		(void) machine_log(m, 0, true, NULL);
	}
}

/* The named partition gets a message with the priority 5, and then one with -1. */
static void
play_raises(Machine *m)
{
	machine_op_push(m, NAMED, 1, 1);
	machine_op_push(m, NAMED, 1, 1);
	m->ops[0].priority = 5;
	m->ops[1].priority = -1;
	machine_settle(m, machine_log(m, 0, false, NULL), true);
}

size_t
doc_row(const DocRow *row, uint8_t out[SAMPLE_MAX])
{
	static Machine m;
	uint32_t	number = row->number;
	size_t		len = 0;

	machine_begin(&m);
	play(&m);
	if (row->moment == DOC_DEFINED)
		play_definitions(&m);
	if (row->moment == DOC_EXHAUSTED)
		play_expiries(&m);
	if (row->moment == DOC_RAISED)
		play_raises(&m);
	rows_take(&m.rows, m.st);
	for (size_t i = 0; i < m.rows.count && len == 0; i++)
	{
		const Row  *found = &m.rows.rows[i];

		if (found->key[0] != row->kind || number-- > 0)
			continue;
		len = found->key_len + found->value_len;
		memcpy(out, found->key, len);
	}
	machine_end(&m);
	return len;
}
