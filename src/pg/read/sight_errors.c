/*
 * sight_errors.c
 *		Raising 40001 after a pop that has met an unseen message (sight_errors.h).
 */
#include "pg/read/sight_errors.h"

#include "access/xact.h"

#include "pg/base/compat.h"
#include "pg/read/plan_reads.h"

/* The local ids of the last transactions that have taken an unseen message, and that have waited in vain. */
static LocalTransactionId took_unseen;
static LocalTransactionId waited_in_vain;

static void
sight_refuse(const char *detail, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to a concurrent push"),
			 errdetail_internal("%s", detail),
			 errhint("%s", hint)));
}

void
qlog_sight_end_call(const QcSight *sight, bool has_delivered, bool waits)
{
	if (!sight->has_missed || !IsolationUsesXactSnapshot())
		return;
	if (sight->takes_unseen && has_delivered)
		took_unseen = QLOG_MY_LXID;
	if (sight->takes_unseen || has_delivered)
		return;
	if (sight->is_in_doubt)
		sight_refuse("The transaction's snapshot is too old to tell which of the remaining messages it sees.", "Pop in a new transaction.");
	if (waits && waited_in_vain == QLOG_MY_LXID)
		sight_refuse("The queue has only messages that are newer than the transaction's snapshot.", "Pop in a new transaction.");
	if (waits)
		waited_in_vain = QLOG_MY_LXID;
}

void
qlog_sight_check_query(const PlannedStmt *statement)
{
	if (took_unseen == QLOG_MY_LXID && qlog_plan_reads_rows(statement, InvalidOid))
		sight_refuse("The transaction has popped a message that is newer than its snapshot, so this query could miss that message's rows.",
					 "Repeat the transaction. If it starts with BEGIN, the pop leaves such messages in the queue.");
}
