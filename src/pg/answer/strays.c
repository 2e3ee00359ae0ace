/*
 * strays.c
 *		Refusing the work of an ack that names a message which the transaction does not answer (strays.h).
 */
#include "pg/answer/strays.h"

#include "access/xact.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include "pg/base/sqlstates.h"
#include "pg/answer/excused.h"
#include "pg/answer/lease_ids.h"
#include "pg/shared/shmem.h"
#include "pg/xact/require_ack.h"
#include "pg/xact/stage.h"

/* The strays of one ack, in the memory of its subtransaction. */
typedef struct Strays
{
	dlist_node	node;
	MemoryContextCallback forget;
	uint64		lease;
	uint32		n;
	uint8		ids[][QC_ID_SIZE];
} Strays;

static dlist_head notes = DLIST_STATIC_INIT(notes);

/* Return the sorted ids of the *n messages that the transaction acknowledges or rejects. This may read the log. */
static uint8 *
strays_answered_ids(uint32 *n)
{
	Size		room = 0;
	uint8	   *ids;

	for (uint32 i = 0; i < qlog_stage.ndone; i++)
		room += qlog_stage.done[i].count;
	ids = MemoryContextAllocHuge(CurrentMemoryContext, room * QC_ID_SIZE + 1);
	*n = 0;
	for (const QlogDone *done = qlog_stage.done; done < qlog_stage.done + qlog_stage.ndone; done++)
	{
		for (uint32 i = 0; i < done->count && !done->stays; i++)
		{
			QlogLocation loc = {0};
			QlogLeasedId found;
			QcPartition *partition;
			QcRef		hint = 0;

			CHECK_FOR_INTERRUPTS();
			qlog_lock_state_shared();
			partition = qc_resident_by_id(qlog_state, done->partition);
			if (partition != NULL)
				qlog_locate(partition, done->first + i, 0, &hint, &loc);
			qlog_unlock_state();
			if (partition != NULL && qlog_id_at(&loc, &found))
				memcpy(ids + (Size) (*n)++ * QC_ID_SIZE, found.id, QC_ID_SIZE);
		}
	}
	qsort(ids, *n, QC_ID_SIZE, qlog_ids_compare);
	return ids;
}

/* Was the message given back or rejected out of a lease that the transaction answers? */
static bool
strays_is_excused(const uint8 *id)
{
	dlist_iter	each;

	/* A late ack is staged under its heir, so only its note has the lease. */
	dlist_foreach(each, &notes)
	{
		if (qlog_excused_has(dlist_container(Strays, node, each.cur)->lease, id))
			return true;
	}
	for (uint32 i = 0; i < qlog_stage.ndone; i++)
	{
		if (qlog_excused_has(qlog_stage.done[i].lease, id))
			return true;
	}
	return false;
}

/* A repeated ack has an error of its own, QL002, which tells the client more. */
static bool
strays_has_repeated_ack(void)
{
	for (uint32 i = 0; i < qlog_stage.ndone; i++)
	{
		if (qlog_stage.done[i].count == 0)
			return true;
	}
	return false;
}

static void
strays_refuse_work(XactEvent event, void *arg)
{
	uint8	   *answered = NULL;
	uint32		nanswered = 0;
	dlist_iter	each;

	(void) arg;

	/* Without an answer, the ack has finished nothing, and has missed for that reason. */
	if (event != XACT_EVENT_PRE_COMMIT || dlist_is_empty(&notes) || qlog_stage.ndone == 0 || !qlog_xact_has_work() || strays_has_repeated_ack())
		return;
	dlist_foreach(each, &notes)
	{
		const Strays *strays = dlist_container(Strays, node, each.cur);

		if (strays->n > 0 && answered == NULL)
			answered = strays_answered_ids(&nanswered);
		for (uint32 i = 0; i < strays->n; i++)
		{
			CHECK_FOR_INTERRUPTS();
			if (qlog_ids_find(strays->ids[i], answered, nanswered) < 0 && !strays_is_excused(strays->ids[i]))
				ereport(ERROR,
						(errcode(QLOG_ERRCODE_LEASE_LOST),
						 errmsg("cannot commit the work of lease " INT64_FORMAT ", which does not hold message %s", (int64) strays->lease,
								DatumGetCString(DirectFunctionCall1(uuid_out, PointerGetDatum(strays->ids[i])))),
						 errdetail("The ack names this message. It is finished or will be delivered again, so its work could happen twice."),
						 errhint("Repeat the work for the messages that the lease still holds, and pass only their ids to the ack.")));
		}
	}
}

static void
strays_forget(void *arg)
{
	dlist_delete(&((Strays *) arg)->node);
}

/* As in require_ack.c, only a session that needs the callback has it. It runs before those of qlog and Citus. */
void
qlog_strays_note(uint64 lease, bool has_acks, Datum message_ids, const QlogLeasedId **held, uint32 n)
{
	static bool is_registered;
	QlogLeaseIds *known = has_acks ? NULL : qlog_lease_ids_cached(lease);
	uint32		nids;
	uint8	   *ids = qlog_ids_sorted(message_ids, &nids);
	uint8	   *harmless;
	uint32		nstrays = 0;
	Strays	   *strays;

	/*
	 * No message that was ever in a lease without acks has left it by an ack. That needs no
	 * excuse, which may be forgotten.
	 */
	if (known != NULL)
		held = qlog_lease_ids_match(known, ids, nids, &n);
	harmless = palloc((Size) n * QC_ID_SIZE);
	for (uint32 i = 0; i < n; i++)
		memcpy(harmless + (Size) i * QC_ID_SIZE, held[i]->id, QC_ID_SIZE);
	qsort(harmless, n, QC_ID_SIZE, qlog_ids_compare);
	for (const uint8 *id = ids; id < ids + (Size) nids * QC_ID_SIZE; id += QC_ID_SIZE)
	{
		if (qlog_ids_find(id, harmless, n) < 0 && !qlog_excused_has(lease, id))
			memmove(ids + (Size) nstrays++ * QC_ID_SIZE, id, QC_ID_SIZE);
	}

	if (!is_registered)
		RegisterXactCallback(strays_refuse_work, NULL);
	is_registered = true;
	strays = MemoryContextAllocHuge(CurTransactionContext, sizeof(Strays) + (Size) nstrays * QC_ID_SIZE);
	*strays = (Strays)
	{
		.forget =
		{
		.func = strays_forget, .arg = strays
		}, .lease = lease, .n = nstrays
	};
	memcpy(strays->ids, ids, (Size) nstrays * QC_ID_SIZE);
	MemoryContextRegisterResetCallback(CurTransactionContext, &strays->forget);
	dlist_push_tail(&notes, &strays->node);
}
