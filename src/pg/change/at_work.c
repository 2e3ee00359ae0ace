/*
 * at_work.c
 *		Stopping the handlers whose messages the transaction has deleted (at_work.h).
 */
#include "pg/change/at_work.h"

#include "miscadmin.h"

#include "pg/shared/calls.h"
#include "pg/shared/shmem.h"

/* In qlog_stage_context(). */
static QlogLeased *noted;
static uint32 nnoted;
static uint32 maxnoted;

/*
 * Make room for one qlog_at_work_note in each consumer group, because that function runs under the
 * state lock and must not allocate.
 */
void
qlog_at_work_reserve(void)
{
	noted = qlog_stage_grow(noted, nnoted + QC_GROUPS_MAX, &maxnoted, sizeof(QlogLeased), 2 * QC_GROUPS_MAX);
}

/*
 * If the request deletes a message that another backend's open transaction has leased, remember
 * the message, so that our commit can cancel the handler that works on it. `flight` is the
 * message's delivery state in one consumer group. Either argument may be NULL. The caller holds
 * the state lock.
 */
void
qlog_at_work_note(const QlogFinish *request, const QcFlight *flight)
{
	const QcLease *lease;

	if (request == NULL || request->due != QLOG_DELETE || flight == NULL)
		return;

	/*
	 * lease->owner is the pid of the popping backend, and becomes 0 when the pop commits. A
	 * handler keeps the transaction of its pop open while its function runs, so its lease has an
	 * owner.
	 */
	lease = QC_AT(qlog_state, QcLease, flight->lease);
	if (lease == NULL || lease->owner == 0 || lease->owner == (uint32) MyProcPid)
		return;
	Assert(nnoted < maxnoted);
	noted[nnoted++] = (QlogLeased) {.lease = lease->id, .partition = request->partition, .position = request->position};
}

/*
 * Called at the end of the transaction. If it has committed, cancel the handler calls that work on
 * the messages it has deleted, or on any message of a queue that it has dropped.
 */
void
qlog_at_work_end(bool committed)
{
	if (committed)
	{
		qlog_calls_stop(noted, nnoted);
		for (uint32 i = 0; i < qlog_stage.nchanges; i++)
		{
			if (qlog_stage.changes[i].kind == QLOG_CHANGE_DROPPED)
				qlog_calls_stop(&(QlogLeased) {.queue = qlog_stage.changes[i].queue.id}, 1);
		}
	}

	/* The array is freed with the transaction's memory. */
	noted = NULL;
	nnoted = maxnoted = 0;
}
