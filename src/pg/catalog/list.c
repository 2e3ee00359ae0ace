/*
 * list.c
 *		Ids and definitions of queues, copied out of the state.
 */
#include "pg/catalog/list.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/catalog/lookup.h"
#include "pg/shared/shmem.h"

#include "core/apply/alter.h"

#define STEP 256				/* extra room for queues created between two attempts */

/* Is the queue committed, and does it pass the filters? Needs the state lock. */
static bool
list_matches(const QcQueue *queue, Oid database, Oid role)
{
	Assert(LWLockHeldByMe(&qlog_shared->state_lock));
	return (queue->state == QC_QUEUE_LIVE || queue->state == QC_QUEUE_DROPPING) &&
		(!OidIsValid(database) || queue->database == database) &&
		(!OidIsValid(role) || qc_queue_names_role(qlog_state, queue, role));
}

/*
 * Collect the ids of the matching queues in one shared hold of the state lock, leaving room for
 * `spare` more. If they do not fit, a larger array is allocated outside the lock and we try again.
 */
static uint64 *
list_collect_ids(Oid database, Oid role, uint32 spare, uint32 *n)
{
	uint64	   *ids = NULL;
	uint32		max = 0;
	uint32		found = 0;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	do
	{
		if (ids != NULL)
			pfree(ids);
		max = found + STEP;
		ids = MemoryContextAllocHuge(CurrentMemoryContext,
									 ((Size) max + spare) * sizeof(uint64));
		found = 0;
		qlog_lock_state_shared();
		for (QcQueue *queue = QC_AT(qlog_state, QcQueue, qlog_state->queues.head); queue != NULL;
			 queue = QC_AT(qlog_state, QcQueue, queue->all.next))
		{
			if (!list_matches(queue, database, role))
				continue;
			if (found < max)
				ids[found] = queue->id;
			found++;
		}
		qlog_unlock_state();
	} while (found > max);
	*n = found;
	return ids;
}

uint64 *
qlog_list_queues(Oid database, Oid role, uint32 *n)
{
	return list_collect_ids(database, role, 0, n);
}

uint64 *
qlog_list_visible(uint32 *n)
{
	uint64	   *ids = list_collect_ids(MyDatabaseId, InvalidOid, qlog_stage.nchanges, n);

	for (uint32 i = 0; i < qlog_stage.nchanges; i++)
	{
		if (qlog_stage.changes[i].kind == QLOG_CHANGE_CREATED)
			ids[(*n)++] = qlog_stage.changes[i].queue.id;
	}
	return ids;
}

static void
list_set_name(QlogListed *listed, const char *text, uint16 len)
{
	Assert(len <= QLOG_NAME_MAX);
	memcpy(listed->text, text, len);
	listed->name.text = listed->text;
	listed->name.len = len;
}

bool
qlog_list_get(uint64 id, QlogListed *listed)
{
	const QlogChange *change = qlog_stage_find_queue_id(id);
	const QcQueue *queue;

	memset(listed, 0, sizeof(*listed));
	if (!qlog_queue_by_id(id, &listed->queue))
		return false;
	if (listed->queue.own)
		listed->npartitions = 1;
	else
	{
		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, id);
		if (queue != NULL)
		{
			list_set_name(listed, qc_name_at(qlog_state, queue->name), queue->name_len);
			listed->created_at = queue->created_at;
			listed->npartitions = queue->npartitions;
			listed->damaged = queue->damaged;
			listed->damage_file = queue->damage_file;
			listed->damage_position = queue->damage_position;
		}
		qlog_unlock_state();
		if (queue == NULL)
			return false;
	}
	if (change != NULL)
		list_set_name(listed, change->name, change->name_len);
	return true;
}
