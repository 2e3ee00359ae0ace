/*
 * pop_skip.c
 *		Noting and handing back the messages that a pop must not return (pop_skip.h).
 */
#include "pg/message/pop_skip.h"

#include "catalog/pg_type.h"
#include "utils/array.h"

#include "pg/base/times.h"
#include "pg/message/nack.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_finish.h"

/* A message that is left out. */
typedef struct Skipped
{
	uint64		partition;
	uint64		position;
	uint8		id[QC_ID_SIZE];
} Skipped;

/* Would handing back one message take the later ones with it? Takes the state lock, shared. */
static bool
skips_is_ordered(uint64 id)
{
	const QcPartition *partition;
	bool		ordered;

	qlog_lock_state_shared();
	partition = qc_resident_by_id(qlog_state, id);
	ordered = partition != NULL && qc_partition_ordered(qlog_state, partition);
	qlog_unlock_state();
	return ordered;
}

bool
qlog_skips_note(QlogSkips *skips, const Pop *pop, const QlogLocation *loc, const QcMessage *message)
{
	Skipped    *skipped;

	if (loc->partition != skips->held_up)
	{
		const QlogFinish *request = qlog_stage_find_finish(pop->queue->id, message->id, loc->partition, loc->position, pop->group_id);

		if (request == NULL || (request->due != QLOG_DELETE && request->due <= qlog_now()))
			return false;
		if (skips_is_ordered(loc->partition))
			skips->held_up = loc->partition;
	}
	skipped = palloc(sizeof(Skipped));
	skipped->partition = loc->partition;
	skipped->position = loc->position;
	memcpy(skipped->id, message->id, QC_ID_SIZE);
	skips->messages = lappend(skips->messages, skipped);
	return true;
}

void
qlog_skips_settle(QlogSkips *skips, Pop *pop)
{
	QcNack		nack = {.lease = pop->lease, .spared = 1};
	int			count = list_length(skips->messages);
	Datum	   *ids = palloc(count * sizeof(Datum));
	uint32		kept = 0;
	int			n = 0;

	for (uint32 i = 0; i < pop->nlocs; i++)
	{
		const Skipped *next = n < count ? list_nth(skips->messages, n) : NULL;

		if (next != NULL && next->partition == pop->locs[i].partition && next->position == pop->locs[i].position)
			ids[n++] = PointerGetDatum(next->id);
		else
			pop->locs[kept++] = pop->locs[i];
	}
	Assert(n == count);
	pop->nlocs = kept;
	if (kept > 0)
		(void) qlog_give_back(&nack, true, PointerGetDatum(construct_array(ids, n, UUIDOID, QC_ID_SIZE, false, TYPALIGN_CHAR)));
	else
		skips->leases = lappend(skips->leases, memcpy(palloc(sizeof(nack)), &nack, sizeof(nack)));
	pfree(ids);
	list_free_deep(skips->messages);
	skips->messages = NIL;
	skips->held_up = 0;
}

void
qlog_skips_end(QlogSkips *skips)
{
	for (int i = 0; i < list_length(skips->leases); i++)
		(void) qlog_give_back(list_nth(skips->leases, i), false, (Datum) 0);
	list_free_deep(skips->leases);
	skips->leases = NIL;
}
