/*
 * test_sleep.c
 *		Sleeping changes nothing: two states get the same random work, and only one evicts.
 */
#include "machine.h"

#include <stdio.h>
#include <string.h>

#include "core/apply/sweep.h"
#include "core/checkpoint/rouse.h"
#include "core/checkpoint/rows.h"
#include "core/checkpoint/sleeper.h"
#include "core/delivery/digest.h"
#include "core/delivery/locked.h"
#include "core/delivery/ready.h"
#include "core/delivery/standing.h"
#include "core/state/claim.h"
#include "in_one_go.h"

#define KEYS		40
#define ID(key)		(200 + 23 * (uint64_t) (key))	/* they span several chunks */
#define QUEUE(m)	qc_queue_by_id((m)->st, 1)

static Machine sleepy;
static Machine awake;
static uint8_t hidden;			/* rows of this kind are missing from the store */

static QcStatus
read_rows(void *context, const uint8_t *prefix, size_t len, QcRowVisitor visit, void *arg, QcError *err)
{
	const Rows *rows = context;
	QcStatus	status = QC_OK;

	for (const Row *row = rows->rows; row < rows->rows + rows->count && status == QC_OK; row++)
	{
		if (row->key_len >= len && memcmp(row->key, prefix, len) == 0 && row->key[0] != hidden)
			status = visit(arg, row->key, row->key_len, row->key + row->key_len, row->value_len, err);
	}
	return status;
}

static const int mode = QC_SLEEP_ALWAYS;
static const QcSleepHost host = {.context = &sleepy.rows, .mode = &mode, .read = read_rows};

static void
dump(void)
{
	qc_dirty_queue(sleepy.st, QUEUE(&sleepy));
	rows_take(&sleepy.rows, sleepy.st);
}

static void
checkpoint(void)
{
	QcRowsMark	mark = {.seq = sleepy.st->seq, .copy = sleepy.st->copies + 1};

	dump();
	qc_rows_stored(sleepy.st, &mark);
	qc_evict_ahead(sleepy.st);
}

static void
restart(void)
{
	uint64_t	allocated;

	dump();
	machine_load(&sleepy);
	allocated = qc_log_by_id(sleepy.st, 1)->allocated;
	sleepy.st = qc_state_init(sleepy.state_block, &sleepy.config);
	sleepy.st->sleep.host = &host;
	CHECK_U64(read_rows(&sleepy.rows, &hidden, 0, qc_sleeper_load, sleepy.st, &sleepy.err), QC_OK);
	CHECK_U64(qc_sleeper_loaded(sleepy.st, sleepy.now, sleepy.monotonic, &sleepy.err), QC_OK);
	for (QcLog *log = QC_AT(sleepy.st, QcLog, sleepy.st->logs); log != NULL; log = QC_AT(sleepy.st, QcLog, log->next))
		log->allocated = log->last_allocated = allocated;
}

static void
begin(Machine *m)
{
	QcOptions	options;
	char		name[16];

	machine_begin(m);
	qc_options_default(&options);
	machine_queue(m, 1, &options);
	for (int key = 0; key < KEYS; key++)
	{
		(void) snprintf(name, sizeof(name), "k%d", key);
		machine_partition(m, 1, ID(key), name, QC_SIDE_NONE);
		machine_push(m, 1, ID(key), 1);
	}
	m->st->sleep.host = m == &sleepy ? &host : NULL;
	qc_evict_ahead(m->st);
}

/* Commit one effect. In the state that evicts, a checkpoint or a restart may come before the decision. */
static void
commit(Machine *m, QcEffectKind kind, const void *fixed, const void *item, size_t size)
{
	uint64_t	seq = m->st->seq + 1;

	machine_op_effect(m, kind, fixed, item, size, item != NULL);
	(void) machine_log(m, seq, false, NULL);
	if (m == &sleepy && seq % 4 < 2)
		(seq % 4 == 0 ? restart : checkpoint) ();
	machine_settle(m, qc_unsettled_by_seq(m->st, seq), true);
}

/* Take one step of a group's scan. */
static void
scan(Machine *m, QcGroup *group)
{
	QcRoom		room = {0};
	uint64_t	asked[QC_POP_UNSCANNED_MAX];
	uint32_t	n;

	CHECK_U64(qc_rouse_for_scan(m->st, group, &room, &m->err), QC_OK);
	if (m == &sleepy && m->st->copies % 3 == 0)
		checkpoint();
	CHECK(qc_mem_credit(&m->st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX, QC_URGENCY_ADDS));
	qc_mem_uncredit(&m->st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX - qc_group_scan(m->st, group, asked, &n));
}

/* Do the piece of work that the random number stands for. */
static void
work(Machine *m, uint64_t dice)
{
	uint64_t	id = ID(dice / 16 % KEYS);
	uint64_t	lease = m->st->seq;
	QcGroup    *group = qc_group_by_name(m->st, QUEUE(m), "g", 1);
	QcGroupCreate create = {.queue = 1, .group = QUEUE(m)->next_group, .start = id % 2, .name = {(const uint8_t *) "g", 1}};
	QcGroupDrop drop = {.queue = 1, .group = group == NULL ? 0 : group->id};
	QcPurge		purge = {.queue = 1, .partition = id % 4 == 0 ? 0 : id};
	QcSeek		seek = {.mode = QC_SEEK_SET, .queue = 1};
	QcSeekItem	place = {.partition = id};
	uint64_t	kind = dice % 16;

	if (kind < 7)
	{
		machine_op_push(m, id, 1, 2);
		machine_settle(m, machine_log(m, 0, false, NULL), kind > 1);
	}
	else if (kind < 10 && CHECK_U64(qc_rouse_id(m->st, id, &m->err), QC_OK) && machine_pop(m, 1, id, lease, 1, true) > 0)
		machine_ack(m, lease, id, QC_AT(m->st, QcFlight, qc_lease_by_id(m->st, lease)->flights.head)->position, 1);
	else if (kind == 10)
		commit(m, QC_EFFECT_PURGE, &purge, NULL, 0);
	else if (kind == 11)
		commit(m, QC_EFFECT_SEEK, &seek, &place, sizeof(place));
	else if (kind == 12 && group == NULL)
		commit(m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0);
	else if (kind == 12)
		commit(m, QC_EFFECT_GROUP_DROP, &drop, NULL, 0);
	else if (group != NULL && qc_group_scanning(group))
		scan(m, group);
	if (!qc_group_sweep(m->st, 20))
		(void) qc_rouse_for_sweep(m->st, QC_URGENCY_ADDS, &m->err);
}

/* Compare the sums. If `deep` is set, also check that pops reach every message, and compare the digests. */
static void
compare(bool deep)
{
	QcState    *st = sleepy.st;
	QcRoom		room = {0};

	CHECK_U64(QUEUE(&sleepy)->visible, QUEUE(&awake)->visible);
	CHECK_U64(QUEUE(&sleepy)->npartitions, KEYS + 1);
	for (QcGroup *group = QC_AT(st, QcGroup, QUEUE(&sleepy)->groups); group != NULL; group = QC_AT(st, QcGroup, group->next))
	{
		uint64_t	lag = qc_group_lag(qc_group_by_id(awake.st, QUEUE(&awake), group->id));

		CHECK_U64(qc_group_lag(group), lag);
		CHECK_U64(group->noffered + group->unscanned, lag);
		while (deep && qc_group_scanning(group))
			scan(&sleepy, group);
		while (deep && group->backlogs.head != 0)
			CHECK_U64(qc_rouse_for_pop(st, group, &room, &sleepy.err), QC_OK);
		for (QcRef ref = group->ready.head; ref != 0; ref = QC_AT(st, QcCursor, ref)->ready.next)
			lag -= QC_AT(st, QcCursor, ref)->nready;
		CHECK(!deep || lag == 0);
	}
	for (int key = 0; deep && key < KEYS; key++)
		CHECK_U64(qc_rouse_id(st, ID(key), &sleepy.err), QC_OK);
	CHECK(!deep || qc_queue_digest(st, QUEUE(&sleepy)) == qc_queue_digest(awake.st, QUEUE(&awake)));
}

static void
test_random_work(void)
{
	uint64_t	slept = 0;

	for (uint64_t step = 0; step < 4000; step++)
	{
		if (step % 400 == 0)
		{
			begin(&sleepy);
			begin(&awake);
		}
		work(&sleepy, qc_hash_id(step + 1));
		work(&awake, qc_hash_id(step + 1));
		if (step % 3 == 0)
			checkpoint();
		qc_evict_ahead(sleepy.st);
		slept += sleepy.st->sleep.count;
		compare(step % 50 == 49);
		if (step % 400 == 399)
		{
			machine_end(&sleepy);
			machine_end(&awake);
		}
	}
	CHECK(slept > 4000 * KEYS / 2);
}

/* A partition sleeps only once its rows are stored, and not while it has a lease or a twin. */
static void
test_who_sleeps(void)
{
	begin(&sleepy);
	CHECK_U64(machine_pop(&sleepy, 1, ID(0), 1, 1, true), 1);
	machine_partition(&sleepy, 1, ID(KEYS), "k1", QC_SIDE_NONE);
	dump();
	sleepy.st->sleep.idle_laps = 0;
	qc_evict_ahead(sleepy.st);
	CHECK_U64(sleepy.st->sleep.count, 0);
	checkpoint();
	CHECK_U64(sleepy.st->sleep.count, KEYS - 2);
	restart();
	CHECK_U64(sleepy.st->sleep.count, KEYS - 2);
	machine_end(&sleepy);
}

static uint32_t reads_of_second;

/* Read, and let a fold end just after the first read of the second key's rows. */
static QcStatus
read_beside_fold(void *context, const uint8_t *prefix, size_t len, QcRowVisitor visit, void *arg, QcError *err)
{
	QcStatus	status = read_rows(context, prefix, len, visit, arg, err);

	if (prefix[0] == QC_ROW_CURSOR && qc_row_id(prefix + 1) == ID(2) && reads_of_second++ == 0)
	{
		qc_evict_note_unfolded(sleepy.st, 0);
		qc_evict_ahead(sleepy.st);
	}
	return status;
}

/* A listed sleeper may be awake when its rows are read, and sleep again with newer ones before they are installed. */
static void
test_rows_from_before_a_fold_are_read_again(void)
{
	QcSleepHost folding = {.context = &sleepy.rows, .mode = &mode, .read = read_beside_fold};
	QcSleepers	sleepers = {0};
	QcRoom		room = {0};

	begin(&sleepy);
	checkpoint();
	qc_sleepers_add(sleepy.st, &sleepers, ID(1));
	qc_sleepers_add(sleepy.st, &sleepers, ID(2));
	CHECK_U64(qc_rouse_id(sleepy.st, ID(2), &sleepy.err), QC_OK);
	machine_push(&sleepy, 1, ID(2), 1);
	qc_evict_note_unfolded(sleepy.st, 1);
	checkpoint();
	CHECK(qc_partition_sleeps(sleepy.st, ID(1)) && !qc_partition_sleeps(sleepy.st, ID(2)));
	sleepy.st->sleep.host = &folding;
	CHECK_U64(qc_rouse(sleepy.st, &sleepers, &room, &sleepy.err), QC_OK);
	CHECK_U64(reads_of_second, 2);
	machine_end(&sleepy);
}

/* A partition stays awake while its rows are in a delta. A process that lacks memory then brings about a checkpoint that folds. */
static void
test_unfolded_rows_keep_it_awake(void)
{
	uint8_t		bytes[4096];
	QcWriter	batch;
	QcRowsMark	mark;
	QcRoom		room = {0};

	begin(&sleepy);
	for (uint32_t deltas = 1; deltas <= 3; deltas++)
	{
		machine_push(&sleepy, 1, ID(deltas), 1);
		qc_evict_note_unfolded(sleepy.st, deltas);
		checkpoint();
	}
	CHECK_U64(sleepy.st->sleep.count, 0);
	qc_evict_note_unfolded(sleepy.st, 2);
	qc_evict_ahead(sleepy.st);
	CHECK_U64(sleepy.st->sleep.count, KEYS - 2);
	CHECK(!qc_partition_sleeps(sleepy.st, ID(2)) && !qc_partition_sleeps(sleepy.st, ID(3)));

	qc_writer_init(&batch, bytes, sizeof(bytes));
	CHECK_U64(qc_rows_dump(sleepy.st, &batch, &mark, &sleepy.err), QC_END);
	(void) qc_evict_for_room(sleepy.st, &room);
	CHECK(qc_rows_dump(sleepy.st, &batch, &mark, &sleepy.err) == QC_OK && mark.folds);
	qc_rows_stored(sleepy.st, &mark);
	qc_evict_note_unfolded(sleepy.st, 0);
	qc_evict_ahead(sleepy.st);
	CHECK_U64(sleepy.st->sleep.count, KEYS);
	CHECK(!sleepy.st->sleep.awaits_fold);
	machine_end(&sleepy);
}

/* A lock lets its partition sleep. But a pop that has stopped at it would rouse it again and again. */
static void
test_a_locked_partition_sleeps(void)
{
	QcRef		chain = 0;
	QcCursor   *cursor;

	begin(&sleepy);
	for (int key = 0; key < 2; key++)
		CHECK(qc_claim_add(sleepy.st, &chain, (QcClaimant) {.backend = 1}, ID(key), 0, QC_URGENCY_EMPTIES) != NULL);
	cursor = QC_AT(sleepy.st, QcCursor, qc_partition_by_id(sleepy.st, ID(1))->cursors);
	cursor->stopped = 1;
	qc_cursor_refresh(sleepy.st, cursor);
	checkpoint();
	CHECK(qc_partition_sleeps(sleepy.st, ID(0)) && qc_claimed(sleepy.st, ID(0), 0));
	CHECK(!qc_partition_sleeps(sleepy.st, ID(1)));
	CHECK(!qc_locked_release(sleepy.st, &chain, 0, 1000));
	checkpoint();
	CHECK_U64(sleepy.st->sleep.count, KEYS);
	CHECK_U64(qc_group_default(sleepy.st, QUEUE(&sleepy))->noffered, KEYS);
	machine_end(&sleepy);
}

/* Missing rows are an error that changes nothing. A dropped partition takes its name row along. */
static void
test_rows_of_a_name(void)
{
	QcStr		name = {(const uint8_t *) "k3", 2};
	QcPartitionDrop drop = {.queue = 1};
	QcPartitionDropItem item = {.partition = ID(3)};
	QcPartition *found;
	size_t		rows;

	begin(&sleepy);
	checkpoint();
	rows = sleepy.rows.count;
	hidden = QC_ROW_PARTITION;
	CHECK_U64(qc_rouse_name(sleepy.st, 1, name, QC_URGENCY_ADDS, &found, &sleepy.err), QC_DAMAGED);
	hidden = QC_ROW_CURSOR;
	CHECK_U64(qc_rouse_name(sleepy.st, 1, name, QC_URGENCY_ADDS, &found, &sleepy.err), QC_DAMAGED);
	hidden = 0;
	CHECK(qc_rouse_name(sleepy.st, 1, name, QC_URGENCY_ADDS, &found, &sleepy.err) == QC_OK && found->id == ID(3));
	machine_op_effect(&sleepy, QC_EFFECT_PARTITION_DROP, &drop, &item, sizeof(item), 1);
	(void) machine_log(&sleepy, 0, true, NULL);
	CHECK(qc_rouse_name(sleepy.st, 1, name, QC_URGENCY_ADDS, &found, &sleepy.err) == QC_OK && found == NULL);
	checkpoint();
	CHECK_U64(sleepy.rows.count, rows - 3);
	machine_end(&sleepy);
}

/* The dead letters of a dropped group give their memory back, even if no sleeper can be roused. */
static void
test_letters_of_a_dropped_group(void)
{
	QcDead		dead = {.lease = 1, .group = QC_DEFAULT_GROUP, .partition = ID(0), .attempt = 1, .side = ID(KEYS),
		.cause = QC_DEAD_REJECTED};
	QcGroupDrop drop = {.queue = 1, .group = QC_DEFAULT_GROUP};

	begin(&sleepy);
	machine_partition(&sleepy, 1, ID(KEYS), "", QC_SIDE_DEAD);
	CHECK_U64(machine_pop(&sleepy, 1, ID(0), 1, 1, true), 1);
	machine_op_dead(&sleepy, &dead, 1);
	machine_settle(&sleepy, machine_log(&sleepy, 0, false, NULL), true);
	checkpoint();
	CHECK_U64(sleepy.st->sleep.count, KEYS);
	CHECK_U64(QUEUE(&sleepy)->dead, 1);
	machine_op_effect(&sleepy, QC_EFFECT_GROUP_DROP, &drop, NULL, 0, 0);
	machine_settle(&sleepy, machine_log(&sleepy, 77, false, NULL), true);
	while (qc_group_sweep(sleepy.st, 20))
		continue;
	CHECK_U64(QUEUE(&sleepy)->dead, 0);

	/* The group itself stays until its sleepers have been roused, even across a restart. */
	restart();
	CHECK(sleepy.st->dead_groups.head != 0);
	while (qc_group_sweep(sleepy.st, 20) || qc_rouse_for_sweep(sleepy.st, QC_URGENCY_ADDS, &sleepy.err) == QC_OK)
		continue;
	CHECK_U64(sleepy.st->dead_groups.head, 0);
	machine_end(&sleepy);
}

int
main(void)
{
	UNIT_RUN(test_random_work);
	UNIT_RUN(test_who_sleeps);
	UNIT_RUN(test_unfolded_rows_keep_it_awake);
	UNIT_RUN(test_rows_from_before_a_fold_are_read_again);
	UNIT_RUN(test_a_locked_partition_sleeps);
	UNIT_RUN(test_rows_of_a_name);
	UNIT_RUN(test_letters_of_a_dropped_group);
	return unit_end();
}
