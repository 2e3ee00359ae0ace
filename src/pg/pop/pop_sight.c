/*
 * pop_sight.c
 *		Deciding whether a pop must mind its snapshot (pop_sight.h).
 */
#include "pg/pop/pop_sight.h"

#include "access/xact.h"
#include "nodes/execnodes.h"
#include "tcop/pquery.h"
#include "utils/snapmgr.h"

#include "pg/read/mvcc.h"
#include "pg/read/plan_reads.h"

/* Is the statement the client's own, and as far as can be known all of its transaction? A function's loop has a named portal. */
static bool
sight_is_whole_transaction(const EState *state)
{
	return !IsTransactionBlock() && ActivePortal != NULL && ActivePortal->name[0] == '\0' &&
		ActivePortal->queryDesc != NULL && ActivePortal->queryDesc->estate == state;
}

QcSight *
qlog_sight_of_call(FunctionCallInfo fcinfo)
{
	const EState *state = ((ReturnSetInfo *) fcinfo->resultinfo)->econtext->ecxt_estate;
	bool		has_plan = state != NULL && state->es_plannedstmt != NULL;
	bool		reads = !has_plan || qlog_plan_reads_rows(state->es_plannedstmt, fcinfo->flinfo->fn_oid);
	QlogMvcc   *snapshot;
	QcSight    *sight;

	if (!reads && !IsolationUsesXactSnapshot())
		return NULL;
	snapshot = qlog_mvcc_begin(has_plan ? state->es_snapshot : GetActiveSnapshot());
	if (snapshot == NULL)
		return NULL;
	sight = palloc(sizeof(QcSight));
	*sight = (QcSight) {.judge = qlog_mvcc_verdict, .judge_place = qlog_mvcc_verdict_of_place, .context = snapshot, .takes_unseen = !reads && sight_is_whole_transaction(state)};
	return sight;
}
