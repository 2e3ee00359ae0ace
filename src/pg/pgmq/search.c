/*
 * search.c
 *		Scanning for the messages with the lowest numbers (search.h).
 */
#include "pg/pgmq/search.h"

#include "utils/memutils.h"

#include "pg/base/times.h"
#include "pg/group/group.h"
#include "pg/pgmq/picks.h"
#include "pg/pgmq/record.h"
#include "pg/shared/shmem.h"

#include "core/delivery/ready.h"
#include "core/state/group_definition.h"

#define TURN_GROUPS 64			/* that one turn looks at */
#define TURN_DEPTH	32			/* messages of each */

#define WAITING (QLOG_STATE_BIT(QLOG_STATE_READY) | QLOG_STATE_BIT(QLOG_STATE_RETRYING))

/* The messages with the lowest numbers so far. */
typedef struct Lowest
{
	MemoryContext memory;
	uint32		wanted;
	uint64		bound;			/* enough of them lie below this number */
	PgmqFound  *found;
	uint32		n;
	uint32		room;
} Lowest;

/* How a search goes through the partitions. */
typedef enum SearchWay
{
	SEARCH_ONE,					/* there is only one, so one scan serves all calls */
	SEARCH_TURN,				/* the first messages of those whose turn it is; then SEARCH_ALL */
	SEARCH_ALL,					/* a new scan for each call, above the numbers that were returned */
	SEARCH_OVER
} SearchWay;

/* The search of one read. */
struct PgmqSearch
{
	const PgmqQueue *queue;
	PgmqCondition *condition;
	SearchWay	way;
	MemoryContext memory;		/* of the scan */
	QlogBacklog *scan;			/* or NULL */
	uint64		after;			/* numbers up to this one have been returned */
	Lowest		lowest;
};

static int
search_compare(const void *a, const void *b)
{
	uint64		x = ((const PgmqFound *) a)->number;
	uint64		y = ((const PgmqFound *) b)->number;

	return (x > y) - (x < y);
}

/* Sort the messages, and drop those that are too many. */
static void
search_trim(Lowest *lowest)
{
	if (lowest->n > 1)
		qsort(lowest->found, lowest->n, sizeof(PgmqFound), search_compare);
	if (lowest->n == 0 || lowest->n < lowest->wanted)
		return;
	lowest->n = lowest->wanted;
	lowest->bound = lowest->found[lowest->n - 1].number;
}

static bool
search_is_visible(const QlogBacklogRow *row, int64 now)
{
	return (QLOG_STATE_BIT(row->state) & WAITING) != 0 && row->position != QLOG_NO_POSITION && row->visible_at != 0 &&
		(row->state == QLOG_STATE_READY || row->visible_at <= now);
}

static void
search_add(Lowest *lowest, const QlogBacklogRow *row, bool visible)
{
	if (lowest->n == lowest->room)
	{
		lowest->room = Max(2 * lowest->room, 4);
		lowest->found = lowest->found == NULL ? MemoryContextAlloc(lowest->memory, lowest->room * sizeof(PgmqFound)) :
			repalloc_huge(lowest->found, lowest->room * sizeof(PgmqFound));
	}
	lowest->found[lowest->n++] = (PgmqFound) {qc_id_number(row->message.id), visible, row->loc, row->ref};
	if (lowest->n == (lowest->bound == PG_UINT64_MAX ? lowest->wanted : 2 * lowest->wanted))
		search_trim(lowest);
}

/* A queue or a group that is paused has nothing to find. Takes the state lock, shared. */
PgmqSearch *
qlog_pgmq_search_begin(const PgmqQueue *queue, PgmqCondition *condition)
{
	PgmqSearch *search = palloc0(sizeof(PgmqSearch));
	const QcQueue *found;
	const QcGroup *group;

	search->queue = queue;
	search->condition = condition;
	search->lowest.memory = CurrentMemoryContext;
	search->memory = AllocSetContextCreate(CurrentMemoryContext, "qlog search", ALLOCSET_DEFAULT_SIZES);
	qlog_lock_state_shared();
	found = qc_queue_by_id(qlog_state, queue->queue.id);
	group = qlog_group_in_state(queue->queue.id, (QlogName) {"", 0});
	if (found == NULL || (!qc_queue_delivers(found) && !found->damaged) || (group != NULL && qc_group_is_paused(qlog_state, group)))
		search->way = SEARCH_OVER;
	else
		search->way = found->npartitions <= 1 && found->chunks == 0 ? SEARCH_ONE : found->npartitions > PGMQ_PICKS_MAX + 1 ? SEARCH_TURN : SEARCH_ALL;
	qlog_unlock_state();
	return search;
}

/* Return the partitions whose turn it is, and send them to the end of the line. Takes the state lock. */
static QlogChoice
search_take_turn(const PgmqQueue *queue)
{
	QlogChoice	choice = {.given = true, .values = palloc(TURN_GROUPS * sizeof(QlogName))};
	char	   *names = palloc(TURN_GROUPS * QLOG_NAME_MAX);
	const QcGroup *group;
	QcRef		last;

	qlog_lock_state();
	group = qlog_group_in_state(queue->queue.id, (QlogName) {"", 0});
	last = group == NULL ? 0 : group->ready.tail;
	while (last != 0 && choice.n < TURN_GROUPS)
	{
		QcCursor   *cursor = QC_AT(qlog_state, QcCursor, group->ready.head);
		const QcPartition *partition = QC_AT(qlog_state, QcPartition, cursor->partition);
		char	   *name = memcpy(names + choice.n * QLOG_NAME_MAX, qc_name_at(qlog_state, partition->name), partition->name_len);

		choice.values[choice.n++] = (QlogName) {name, partition->name_len};
		last = group->ready.head == last ? 0 : last;
		qc_cursor_rotate(qlog_state, cursor);
	}
	qlog_unlock_state();
	qsort(choice.values, choice.n, sizeof(QlogName), qlog_name_compare);
	return choice;
}

static void
search_begin_scan(PgmqSearch *search)
{
	MemoryContext caller = MemoryContextSwitchTo(search->memory);
	QlogBacklogFilter *filter;

	MemoryContextReset(search->memory);
	filter = qlog_pgmq_filter(search->queue, qlog_stage_horizon(InvalidCommandId), WAITING);
	if (search->way == SEARCH_TURN)
		filter->partitions = search_take_turn(search->queue);
	search->scan = qlog_pgmq_scan_filtered(search->queue, filter);
	MemoryContextSwitchTo(caller);
}

/* Collect matches. The numbers in a partition ascend, but for the listed differences, so its rest can be left out. */
static void
search_collect(PgmqSearch *search)
{
	Lowest	   *lowest = &search->lowest;
	int64		now = qlog_now();
	const QlogBacklogRow *row;
	uint64		partition = 0;
	uint64		depth = 0;

	while (search->scan != NULL && (row = qlog_backlog_next(search->scan)) != NULL)
	{
		uint64		number = qc_id_number(row->message.id);

		depth = row->loc.partition == partition ? depth + 1 : 0;
		partition = row->loc.partition;
		if (number >= lowest->bound || (search->way == SEARCH_TURN && depth >= TURN_DEPTH))
			qlog_backlog_skip_partition(search->scan);
		else if (number > search->after && search_is_visible(row, now) && qlog_pgmq_matches(search->condition, &row->message))
		{
			search_add(lowest, row, true);
			if (search->way == SEARCH_ONE && lowest->n == lowest->wanted)
				return;
		}
	}
	search->scan = NULL;
}

uint32
qlog_pgmq_search_next(PgmqSearch *search, uint32 wanted, PgmqFound **found)
{
	Lowest	   *lowest = &search->lowest;

	lowest->wanted = wanted;
	lowest->bound = PG_UINT64_MAX;
	for (lowest->n = 0; lowest->n == 0 && search->way != SEARCH_OVER;)
	{
		if (search->scan == NULL)
			search_begin_scan(search);
		search_collect(search);
		search_trim(lowest);
		if (search->way == SEARCH_TURN)
			search->way = SEARCH_ALL;
		else if (lowest->n < wanted)
			search->way = SEARCH_OVER;
		else if (search->way == SEARCH_ALL)
			search->after = lowest->bound;
	}
	*found = lowest->found;
	return lowest->n;
}

uint32
qlog_pgmq_search_group(const PgmqQueue *queue, QlogName group, uint32 wanted, PgmqFound **found)
{
	Lowest		lowest = {.memory = CurrentMemoryContext, .wanted = wanted, .bound = PG_UINT64_MAX};
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "qlog search", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	QlogBacklogFilter *filter = qlog_pgmq_filter(queue, qlog_stage_horizon(InvalidCommandId), PGMQ_COMMITTED);
	int64		now = qlog_now();
	QlogBacklog *scan;
	const QlogBacklogRow *row;

	filter->partitions = (QlogChoice) {.given = true, .n = 1, .values = &group};
	scan = qlog_pgmq_scan_filtered(queue, filter);
	while (scan != NULL && (row = qlog_backlog_next(scan)) != NULL)
	{
		if (qc_id_number(row->message.id) < lowest.bound)
			search_add(&lowest, row, search_is_visible(row, now));
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(memory);
	search_trim(&lowest);
	*found = lowest.found;
	return lowest.n;
}
