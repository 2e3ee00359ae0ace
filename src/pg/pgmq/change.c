/*
 * change.c
 *		pgmq.delete, set_vt and purge_queue, and the delete that returns rows for the archive.
 */
#include "pg/pgmq/change.h"

#include "catalog/pg_type.h"
#include "funcapi.h"
#include "utils/memutils.h"

#include "pg/base/stop.h"
#include "pg/shared/gate.h"

#include "core/base/search.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_IDS,
	ARG_VT
};

PG_FUNCTION_INFO_V1(pgmq_delete);
PG_FUNCTION_INFO_V1(pgmq_take);
PG_FUNCTION_INFO_V1(pgmq_count_left);
PG_FUNCTION_INFO_V1(pgmq_set_vt);
PG_FUNCTION_INFO_V1(pgmq_purge);

/* One call. */
typedef struct Change
{
	const PgmqQueue *queue;
	uint64		group;
	int64		due;			/* or QLOG_DELETE */
	PgmqIds		ids;
	bool	   *found;			/* for each of them */
	PgmqRecord *records;		/* likewise, or NULL if no rows are wanted */
	List	   *left;			/* the QlogLocation of each message that was gone from there */
} Change;

static Change
change_for(const PgmqQueue *queue, PgmqIds ids, int64 due)
{
	return (Change) {queue, qlog_pgmq_group(queue), due, ids, palloc0(ids.n * sizeof(bool)), NULL, NIL};
}

/* Stage the request for a row of a scan. Returns false if its message has gone or moved since. */
static bool
change_row(const Change *change, const QlogBacklogRow *row)
{
	uint8		id[QC_ID_SIZE];

	QLOG_STOP("pgmq-before-request");
	memcpy(id, row->message.id, QC_ID_SIZE);
	return qlog_finish_stage(&change->queue->queue, change->queue->name, &row->loc, id, row->message.dedup_len > 0,
							 row->position == QLOG_NO_POSITION ? QLOG_ALL_GROUPS : change->group, change->due);
}

/* Note that a message has left its place. Returns false if that is no news. */
static bool
change_note_left(Change *change, const QlogLocation *loc)
{
	ListCell   *cell;

	foreach(cell, change->left)
	{
		const QlogLocation *known = lfirst(cell);

		if (known->partition == loc->partition && known->position == loc->position)
			return false;
	}
	change->left = lappend(change->left, memcpy(palloc(sizeof(QlogLocation)), loc, sizeof(QlogLocation)));
	return true;
}

/* Search for the messages that have not been found, and stage their requests. Returns false if one has just moved. */
static bool
change_search(Change *change)
{
	PgmqIds		missing = {palloc(change->ids.n * sizeof(uint64)), 0};
	bool		complete = true;
	QlogBacklog *scan;
	const QlogBacklogRow *row;

	for (uint32 i = 0; i < change->ids.n; i++)
		if (!change->found[i])
			missing.numbers[missing.n++] = change->ids.numbers[i];
	scan = missing.n == 0 ? NULL : qlog_pgmq_scan(change->queue, qlog_backlog_horizon(), PGMQ_STATES, &missing);
	while (scan != NULL && missing.n > 0 && (row = qlog_backlog_next(scan)) != NULL)
	{
		uint32		i = qc_lower_bound_u64(change->ids.numbers, change->ids.n, qc_id_number(row->message.id));
		PgmqStanding standing = qlog_pgmq_standing(row);

		if (change->found[i])
			continue;
		if (change->due != QLOG_DELETE)
			standing.visible_at = change->due;
		if (change->records != NULL)
			qlog_pgmq_record(&row->message, standing, true, &change->records[i]);
		change->found[i] = change_row(change, row);
		missing.n -= change->found[i];
		if (!change->found[i] && change_note_left(change, &row->loc))
			complete = false;
	}
	return complete;
}

/* Stage the requests. A message that was read lately needs no search, and is not read again unless its row is wanted. */
static void
change_all(Change *change)
{
	if (change->records == NULL)
		qlog_finish_numbers(&change->queue->queue, change->queue->name, change->ids.numbers, change->ids.n, change->group, change->due,
							change->found);
	while (!change_search(change))
		continue;
}

bool
qlog_pgmq_change(const PgmqQueue *queue, uint64 number, int64 due)
{
	Change		change = change_for(queue, (PgmqIds) {&number, 1}, due);

	change_all(&change);
	return change.found[0];
}

/* A purge of the queue would also take the messages that others commit meanwhile, and those of other groups. */
int64
qlog_pgmq_purge(const PgmqQueue *queue)
{
	Change		change = {.queue = queue, .group = qlog_pgmq_group(queue), .due = QLOG_DELETE};
	QlogBacklog *scan = qlog_pgmq_scan_all(queue, qlog_backlog_horizon(), true);
	const QlogBacklogRow *row;
	int64		n = 0;

	while (scan != NULL && (row = qlog_backlog_next(scan)) != NULL)
		n += change_row(&change, row);
	return n;
}

Datum
pgmq_purge(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;

	qlog_enter("pgmq.purge_queue()");
	qlog_pgmq_open(fcinfo, ACL_TRUNCATE, &queue);
	PG_RETURN_INT64(qlog_pgmq_purge(&queue));
}

/* The overload for an array returns the ids that it has found, and the other one whether it has. */
Datum
pgmq_delete(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	PgmqQueue	queue;
	Change		change;

	qlog_enter("pgmq.delete()");
	qlog_pgmq_open(fcinfo, ACL_DELETE, &queue);
	change = change_for(&queue, qlog_pgmq_ids(fcinfo->args[ARG_IDS], fcinfo->flinfo->fn_retset), QLOG_DELETE);
	change_all(&change);
	if (!fcinfo->flinfo->fn_retset)
		PG_RETURN_BOOL(change.ids.n > 0 && change.found[0]);
	InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
	for (uint32 i = 0; i < change.ids.n; i++)
	{
		Datum		number = Int64GetDatum((int64) change.ids.numbers[i]);
		bool		null = false;

		if (change.found[i])
			tuplestore_putvalues(result->setResult, result->setDesc, &number, &null);
	}
	return (Datum) 0;
}

/* Stage the requests of a call, and return the rows of their messages. */
static Datum
change_returning(FunctionCallInfo fcinfo, const PgmqQueue *queue, int64 due)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	Change		change = change_for(queue, qlog_pgmq_ids(fcinfo->args[ARG_IDS], qlog_arg_type(fcinfo, ARG_IDS) != INT8OID), due);

	change.records = MemoryContextAllocHuge(CurrentMemoryContext, change.ids.n * sizeof(PgmqRecord));
	InitMaterializedSRF(fcinfo, 0);
	change_all(&change);
	for (uint32 i = 0; i < change.ids.n; i++)
		if (change.found[i])
			tuplestore_putvalues(result->setResult, result->setDesc, change.records[i].values, change.records[i].nulls);
	return (Datum) 0;
}

Datum
pgmq_take(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;

	qlog_enter("pgmq.archive()");
	qlog_pgmq_open(fcinfo, ACL_SELECT | ACL_DELETE, &queue);
	return change_returning(fcinfo, &queue, QLOG_DELETE);
}

/*
 * Count the messages that pgmq_take would find. A transaction's rows are visible a moment before its
 * entry is settled and its messages are gone, so wait for the entries that are logged by now.
 */
Datum
pgmq_count_left(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;
	PgmqIds		ids;
	QlogBacklog *scan;
	int64		n = 0;

	qlog_enter("pgmq.archive()");
	qlog_pgmq_open(fcinfo, ACL_SELECT, &queue);
	ids = qlog_pgmq_ids(fcinfo->args[ARG_IDS], true);

	/* This raises if our own transaction has logged entries, which would wait for itself. */
	(void) qlog_stage_enter();
	qlog_delayed_await_moves(true);
	scan = qlog_pgmq_scan(&queue, qlog_backlog_horizon(), PGMQ_STATES, &ids);
	while (scan != NULL && qlog_backlog_next(scan) != NULL)
		n++;
	PG_RETURN_INT64(n);
}

Datum
pgmq_set_vt(PG_FUNCTION_ARGS)
{
	PgmqQueue	queue;

	qlog_enter("pgmq.set_vt()");
	qlog_pgmq_open(fcinfo, ACL_SELECT | ACL_UPDATE, &queue);
	return change_returning(fcinfo, &queue, qlog_pgmq_due(qlog_pgmq_time(fcinfo, ARG_VT, qlog_arg_type(fcinfo, ARG_VT))));
}
