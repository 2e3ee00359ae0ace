/*
 * backlog_dedup.c
 *		Looking dedup ids up for as long as that is cheaper than a walk (backlog_dedup.h).
 *
 * Costs are counted in rows of a walk.
 */
#include "pg/scan/backlog_dedup.h"

#include "lib/qunique.h"

#include "pg/read/search.h"
#include "pg/shared/shmem.h"

#include "core/delivery/volume.h"

#define LOOKUP_COST		100		/* besides the messages of the record that it reads */
#define LOG_PER_BACKLOG 8		/* a log that is larger than so many backlogs is not worth an index */

/* The look-ups of one scan. */
typedef struct Lookups
{
	uint64		walk_cost;
	uint64		cost;			/* so far */
	List	   *ids;
} Lookups;

/* The first search reads the whole log, with its finished messages. Takes the state lock, shared. */
static bool
dedup_is_worth_index(uint64 queue_id)
{
	const QcQueue *queue;
	const QcLog *log;
	bool		is_worth;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, queue_id);
	log = queue == NULL ? NULL : QC_AT(qlog_state, QcLog, queue->log);
	is_worth = log != NULL && log->closed_bytes + log->tail <= LOG_PER_BACKLOG * qc_volume_queue(qlog_state, queue);
	qlog_unlock_state();
	return is_worth;
}

/* QlogSearchVisit: note the id of a message. Ends the search once the copies alone cost more than a walk. */
static bool
dedup_note_id(void *context, const QlogLocation *loc, const QcMessage *message)
{
	Lookups    *lookups = context;

	lookups->cost += loc->location.count;
	lookups->ids = lappend(lookups->ids, memcpy(palloc(QC_ID_SIZE), message->id, QC_ID_SIZE));
	return (uint64) list_length(lookups->ids) * LOOKUP_COST > lookups->walk_cost;
}

bool
qlog_backlog_find_dedup_ids(const QlogNotes *notes, const QlogChoice *wanted, QlogChoice *ids)
{
	Lookups		lookups = {.walk_cost = qlog_notes_estimate(notes)};

	if (!dedup_is_worth_index(notes->queue->id))
		return false;
	for (uint32 i = 0; i < wanted->n; i++)
	{
		uint64		cost_of_one = LOOKUP_COST + (i == 0 ? 0 : lookups.cost / i);

		if ((wanted->n - i) * cost_of_one >= lookups.walk_cost ||
			!qlog_search_dedup_id(notes->queue->log, wanted->values[i], dedup_note_id, &lookups))
			return false;
	}
	*ids = (QlogChoice) {.given = true, .values = palloc(list_length(lookups.ids) * sizeof(QlogName))};
	for (; ids->n < (uint32) list_length(lookups.ids); ids->n++)
		ids->values[ids->n] = (QlogName) {list_nth(lookups.ids, (int) ids->n), QC_ID_SIZE};
	qsort(ids->values, ids->n, sizeof(QlogName), qlog_name_compare);
	ids->n = (uint32) qunique(ids->values, ids->n, sizeof(QlogName), qlog_name_compare);
	return true;
}
