/*
 * member_acks.c
 *		Finding the members of flows among the transaction's acks (member_acks.h).
 */
#include "pg/jobs/member_acks.h"

#include "miscadmin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/catalog/jobs_version.h"
#include "pg/jobs/outcomes.h"
#include "pg/answer/lease.h"
#include "pg/answer/members.h"
#include "pg/shared/shmem.h"
#include "pg/xact/claims.h"

/* A leased message, and the name of its partition. */
typedef struct Located
{
	QlogLocation loc;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} Located;

/* Locate a position of the range. Returns false if the lease has lost it, which will fail the COMMIT. Takes the state lock. */
static bool
member_locate(const QlogDone *range, uint64 position, Located *found)
{
	const QcLease *lease;
	QcPartition *partition;
	QcFlight   *flight = NULL;

	qlog_lock_state();
	lease = qc_lease_by_id(qlog_state, range->lease);
	partition = qc_resident_by_id(qlog_state, range->partition);
	if (lease != NULL && partition != NULL)
		flight = qc_lease_flight(qlog_state, lease, partition, position);
	if (flight != NULL)
	{
		qlog_locate(partition, position, flight->attempt, &flight->hint, &found->loc);
		found->name_len = partition->name_len;
		memcpy(found->name, qc_name_at(qlog_state, partition->name), partition->name_len);
	}
	qlog_unlock_state();
	return flight != NULL;
}

/* Read a message of the range. Returns it if it has the header of a flow, and otherwise NULL. */
static QlogAckedJob *
member_read(const QlogDone *range, uint64 position)
{
	Located		found;
	QcMessage	message;
	int64_t		created_at;
	QcError		err;
	QlogAckedJob *job;

	if (!member_locate(range, position, &found))
		return NULL;
	if (range->count == 1)
		qlog_fetch_prepare_single(&found.loc);
	if (qlog_fetch_try(&found.loc, &message, &created_at, &err) != QC_OK)
	{
		/* A damaged message must not keep its worker from finishing it. */
		if (err.code != QC_NOTFOUND && !qlog_fetch_lost(err.code))
			qlog_report(ERROR, &err, "could not read a message");
		return NULL;
	}
	if (!qlog_message_may_be_member(&message))
		return NULL;
	job = palloc(sizeof(QlogAckedJob));
	memcpy(job->id.data, message.id, UUID_LEN);
	job->attempt = qc_message_attempts(&message, found.loc.attempt);
	job->partition = qlog_text_datum(found.name, found.name_len);
	return job;
}

/* Append the members of a marked range to the list. */
static List *
member_collect(List *jobs, QlogDone range)
{
	QcClaimant	locker;

	/*
	 * Whoever cancels a flow locks its messages before the rows of its members, so we wait in that
	 * order too.
	 */
	while (qlog_claims_find(range.partition, range.first, range.count, &locker))
		qlog_claimant_await_answering(locker, NULL, 0);
	for (uint32 i = 0; i < range.count; i++)
	{
		QlogAckedJob *job;

		CHECK_FOR_INTERRUPTS();
		job = member_read(&range, range.first + i);
		if (job != NULL)
			jobs = lappend(jobs, job);
	}
	return jobs;
}

void
qlog_member_acks_pre_commit(void)
{
	MemoryContext each;
	MemoryContext caller;

	if (!qlog_jobs_is_usable())
		return;
	each = AllocSetContextCreate(CurTransactionContext, "qlog members", ALLOCSET_DEFAULT_SIZES);
	caller = MemoryContextSwitchTo(each);
	for (uint32 at = 0; at < qlog_stage.ndone;)
	{
		uint64		lease = qlog_stage.done[at].lease;
		List	   *jobs = NIL;

		for (; at < qlog_stage.ndone && qlog_stage.done[at].lease == lease; at++)
		{
			if (qlog_stage.done[at].has_members)
				jobs = member_collect(jobs, qlog_stage.done[at]);
		}
		if (jobs == NIL)
			continue;
		PushActiveSnapshot(GetTransactionSnapshot());
		qlog_outcomes_of_members(lease, jobs);
		PopActiveSnapshot();
		MemoryContextReset(each);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(each);
}
