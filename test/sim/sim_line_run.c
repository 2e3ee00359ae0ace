/*
 * sim_line_run.c
 *		Scenario "lineage": failovers of every kind, one after the other, and what each server must have that opens (sim_line.h).
 *
 * The oracle knows of each timeline which joint transactions committed on it.  A server that opens shows every message of those in its
 * own history, once and in order, and none of another joint transaction; of queue-only work only what was done in its history.	Or it is
 * refused, which is right only where what it has cannot be told apart any more: positions that queue-only work took where joint
 * work of the successor stands (mixed), or no checkpoint old enough while the logs do not reach back (floor).
 */
#include "sim_line.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/read/read.h"
#include "core/state/index.h"

#define ROUNDS	14

/* ---- the oracle ---- */

typedef struct Fates
{
	uint8_t		committed[LINE_TXNS];
} Fates;

/* A LineVisitor. */
static void
note_commit(void *context, uint32_t timeline, const LineRecord *record)
{
	Fates	   *fates = context;

	(void) timeline;
	if (record->kind == 0)
		fates->committed[record->txn] = 1;
}

static bool
is_aborted(const QcState *st, const QcPartition *partition, uint64_t position)
{
	for (QcRef ref = partition->aborted.head; ref != 0; ref = QC_AT(st, QcAbortedRange, ref)->next)
	{
		const QcAbortedRange *range = QC_AT(st, QcAbortedRange, ref);

		if (position >= range->first && position - range->first < range->count)
			return true;
	}
	return false;
}

/* Which transaction, and which of its messages, stands there? */
static bool
read_message(LineNode *node, QcReadCache *cache, QcPartition *partition, uint64_t position, unsigned *txn, unsigned *index)
{
	QcLocation	location = {0};
	QcRef		hint = 0;
	QcMessage	message;
	int64_t		created_at;
	char		text[32] = "";
	QcStatus	status = QC_OK;

	if (!qc_index_find(node->st, partition, position, &hint, &location))
		status = qc_read_locate(cache, QC_AT(node->st, QcQueue, partition->queue)->log_id, partition->id, position,
								0, 0, &location, &node->err);
	if (status == QC_OK)
		status = qc_read_message(cache, &location, partition->id, position, &message, &created_at, &node->err);
	if (status != QC_OK || message.data_len >= sizeof(text))
		return false;
	memcpy(text, message.data, message.data_len);
	return sscanf(text, "t%u.%u", txn, index) == 2;
}

/* One message that is shown. */
static bool
judge_message(Line *line, const LineNode *node, const Fates *fates, uint32_t queue, unsigned txn, unsigned index)
{
	LineTxn    *t = &line->txns[txn];

	if (txn >= line->ntxns || t->queue != queue || index != t->seen)
		return sim_world_fail(line->w, "server %u shows message %u.%u in queue %u after %u of it", node->number, txn, index, queue,
							  txn < line->ntxns ? t->seen : 0);
	t->seen++;
	if (t->joint && !fates->committed[txn])
		return sim_world_fail(line->w, "server %u shows message %u.%u, which did not commit on its timeline", node->number, txn, index);
	if (!t->joint && !line_has(line, node->timeline, node->lsn, t->timeline, t->lsn))
		return sim_world_fail(line->w, "server %u shows message %u.%u of another timeline", node->number, txn, index);
	return true;
}

static bool
judge_queue(Line *line, LineNode *node, const Fates *fates, uint32_t queue)
{
	QcPartition *partition = qc_partition_by_id(node->st, 100 + queue);
	QcReadCache cache;
	bool		good = partition != NULL;

	if (!good)
		return sim_world_fail(line->w, "server %u has no queue %u", node->number, queue);
	hand_read_init(&node->hand, &cache);
	for (uint64_t position = partition->start; position < partition->stable && good; position++)
	{
		unsigned	txn = 0;
		unsigned	index = 0;

		if (is_aborted(node->st, partition, position))
			continue;
		good = read_message(node, &cache, partition, position, &txn, &index) ?
			judge_message(line, node, fates, queue, txn, index) :
			sim_world_fail(line->w, "server %u cannot read position %llu of queue %u: %s", node->number,
						   (unsigned long long) position, queue, node->err.text);
	}
	qc_read_end(&cache);
	return good;
}

/* A server has opened. */
static bool
judge(Line *line, LineNode *node)
{
	Fates		fates = {{0}};

	for (uint32_t i = 0; i < line->ntxns; i++)
		line->txns[i].seen = 0;
	line_visit(line, node->timeline, 0, node->lsn, note_commit, &fates);
	for (uint32_t queue = 1; queue <= LINE_QUEUES; queue++)
		if (!judge_queue(line, node, &fates, queue))
			return false;
	for (uint32_t i = 0; i < line->ntxns; i++)
		if (fates.committed[i] && line->txns[i].seen != line->txns[i].count)
			return sim_world_fail(line->w, "server %u on timeline %u shows %u of %u messages of transaction %u, which committed",
								  node->number, node->timeline, line->txns[i].seen, line->txns[i].count, i);
	line->w->totals.recoveries++;
	return true;
}

/* ---- what happens ---- */

/* It was refused: was that right?	Then it is made anew from another. */
static bool
judge_refusal(Line *line, const LineNode *node)
{
	line->refused++;
	if (node->err.code == QC_HISTORY && node->low_water > 0)
		return true;
	if (node->err.code == QC_DAMAGED && line->mixed && strstr(node->err.text, "the entry appends at") != NULL)
		return true;
	return sim_world_fail(line->w, "server %u is refused on timeline %u: %s (%s)", node->number, node->timeline, node->err.text,
						  qc_status_name(node->err.code));
}

/* Open on the timeline where it is, or as the first of a new one. */
static bool
open_node(Line *line, LineNode *node, bool promote)
{
	uint32_t	timeline = node->timeline;

	if (promote)
	{
		timeline = ++line->ntimelines;
		line->timelines[timeline] = (LineTimeline)
		{
			.parent = node->timeline, .fork = node->lsn, .end = node->lsn
		};
	}
	if (!line_open(line, node, timeline))
		return judge_refusal(line, node);
	return judge(line, node);
}

/* Some work, on whichever primary. */
static void
work(Line *line, LineNode *node)
{
	for (uint64_t n = 1 + sim_below(line->w, 12); n > 0 && !sim_world_failed(line->w); n--)
	{
		uint64_t	what = sim_below(line->w, 100);

		if (what < 55)
			line_push(line, node, 1 + (uint32_t) sim_below(line->w, LINE_QUEUES - 1), true);
		else if (what < 80)
			line_push(line, node, line->mixed && sim_chance(line->w, 20) ? 1 : LINE_QUEUES, false);
		else if (what < 90)
			line_guard(line, node);
		else
			line_checkpoint(line, node, what >= 96);
	}
}

/* The server dies and starts again: redo from where its last checkpoint was. */
static bool
crash_restart(Line *line, LineNode *node)
{
	uint64_t	end = node->lsn;

	line_die(node, sim_chance(line->w, 60));
	node->lsn = node->redo;
	line_replay(line, node, node->timeline, end);
	return open_node(line, node, false);
}

/* A standby goes on replaying, on the newest timeline that has its WAL, to anywhere. */
static void
replay(Line *line, LineNode *node, bool whole)
{
	uint32_t	timeline = line->ntimelines;
	uint64_t	end = node->lsn;

	if (sim_chance(line->w, 20))
	{
		/* it was restarted */
		node->lsn = node->redo;
		line_replay(line, node, node->timeline, end);
	}
	while (!line_has(line, timeline, line->timelines[timeline].end, node->timeline, node->lsn))
		timeline--;
	end = line->timelines[timeline].end;
	line_replay(line, node, timeline, whole || end == node->lsn ? end :
				node->lsn + sim_below(line->w, (end - node->lsn) / LINE_STEP + 1) * LINE_STEP);
}

/* A server that is down becomes a standby: as it is, when a newer timeline has its WAL; otherwise as a copy, of a standby
 * perhaps. */
static void
rejoin(Line *line, LineNode *node, LineNode *primary, LineNode *standby)
{
	uint64_t	end = node->lsn;

	if (node->hand.disk != NULL && sim_chance(line->w, 80) &&
		line_has(line, primary->timeline, primary->lsn, node->timeline, node->lsn))
	{
		/* redo repeats what came behind its checkpoint */
		node->lsn = node->redo;
		line_replay(line, node, node->timeline, end);
	}
	else if (standby != NULL && sim_chance(line->w, 40))
		line_copy(node, standby);
	else
	{
		line_guard(line, primary);
		line_copy(node, primary);
	}
	node->role = LINE_STANDBY;
	node->followed = true;
}

/* A standby takes over, and what was primary has died, was shut down, or goes on for itself for a while. */
static bool
failover(Line *line, LineNode *standby, LineNode *primary)
{
	uint64_t	how = sim_below(line->w, 3);

	if (how == 0)
	{
		line_stop(line, primary);
		replay(line, standby, true);
	}
	else if (how == 1)
	{
		replay(line, standby, sim_chance(line->w, 70));
		line_die(primary, sim_chance(line->w, 50));
	}
	else
		replay(line, standby, sim_chance(line->w, 50));
	if (!open_node(line, standby, true))
		return false;
	if (primary->role == LINE_PRIMARY)
	{
		work(line, primary);
		line_die(primary, false);
	}
	return true;
}

/* A backup is restored to any point of any timeline that has its end. */
static bool
restore(Line *line)
{
	LineNode   *backup = &line->nodes[LINE_NODES - 1];
	LineNode	copy = {.number = 99};
	uint32_t	timeline = 1 + (uint32_t) sim_below(line->w, line->ntimelines);
	uint64_t	end = line->timelines[timeline].end;
	bool		good;

	if (!line_has(line, timeline, end, backup->timeline, backup->lsn))
		return true;
	line_copy(&copy, backup);
	line_replay(line, &copy, timeline, copy.lsn + sim_below(line->w, (end - copy.lsn) / LINE_STEP + 1) * LINE_STEP);
	good = open_node(line, &copy, true);
	if (good && copy.role == LINE_PRIMARY)
	{
		work(line, &copy);
		good = !sim_world_failed(line->w) && crash_restart(line, &copy);
	}
	line_end(&copy);
	return good;
}

static LineNode *
with_role(Line *line, LineRole role)
{
	uint32_t	first = (uint32_t) sim_below(line->w, LINE_NODES - 1);

	for (uint32_t i = 0; i < LINE_NODES - 1; i++)
	{
		LineNode   *node = &line->nodes[(first + i) % (LINE_NODES - 1)];

		if (node->role == role)
			return node;
	}
	return NULL;
}

/* One thing after the other.  While there is no primary a standby becomes one, or a server that is down starts. */
static bool
step(Line *line)
{
	LineNode   *primary = with_role(line, LINE_PRIMARY);
	LineNode   *standby = with_role(line, LINE_STANDBY);
	LineNode   *down = with_role(line, LINE_DOWN);
	uint64_t	what = sim_below(line->w, 100);

	if (primary == NULL)
	{
		LineNode   *node = standby != NULL ? standby : down;

		if (standby == NULL)
			line_copy(node, &line->nodes[LINE_NODES - 1]);
		return open_node(line, node, true);
	}
	if (what < 45)
		work(line, primary);
	else if (what < 55)
		return crash_restart(line, primary);
	else if (what < 65 && standby != NULL)
		replay(line, standby, sim_chance(line->w, 50));
	else if (what < 80 && standby != NULL)
		return failover(line, standby, primary);
	else if (what < 95 && down != NULL)
		rejoin(line, down, primary, standby);
	else if (what < 97)
	{
		line_guard(line, primary);
		line_copy(&line->nodes[LINE_NODES - 1], primary);
	}
	else if (sim_chance(line->w, 20) && primary->snapshots[1].there)
		primary->low_water = primary->snapshots[1].mark;
	else
		return restore(line);
	return !sim_world_failed(line->w);
}

static void
begin(Line *line)
{
	for (uint32_t i = 0; i < LINE_NODES; i++)
		line->nodes[i].number = i;
	line->ntimelines = 1;
	line->mixed = sim_chance(line->w, 30);
	line_begin(line, &line->nodes[0]);
	for (uint32_t i = 1; i < LINE_NODES; i++)
	{
		line_copy(&line->nodes[i], &line->nodes[0]);
		line->nodes[i].role = i == LINE_NODES - 1 ? LINE_DOWN : LINE_STANDBY;
	}
}

bool
sim_lineage(SimWorld *w)
{
	Line	   *line = calloc(1, sizeof(Line));

	line->w = w;
	begin(line);
	if (open_node(line, &line->nodes[0], false))
		for (uint32_t i = 0; i < ROUNDS * 3 && line->ntimelines < LINE_TIMELINES - 2 && step(line); i++)
			continue;
	for (uint32_t i = 0; i < LINE_NODES; i++)
		line_end(&line->nodes[i]);
	for (uint32_t i = 1; i <= line->ntimelines; i++)
	{
		for (uint32_t k = 0; k < line->timelines[i].count; k++)
			free(line->timelines[i].records[k].body);
		free(line->timelines[i].records);
	}
	free(line);
	return !sim_world_failed(w);
}
