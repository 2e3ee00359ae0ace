/*
 * at_work.c
 *		Stopping the handlers whose messages the transaction has deleted (at_work.h).
 */
#include "pg/message/at_work.h"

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
 * the message, so that our commit can cancel its handler.
 */
void
qlog_at_work_note(const QlogFinish *request, const QcFlight *flight)
{
	const QcLease *lease;

	if (request == NULL || request->due != QLOG_DELETE || flight == NULL)
		return;

	/*
	 * A lease has an owner only until its pop commits, and a handler's pop stays open during the
	 * call.
	 */
	lease = QC_AT(qlog_state, QcLease, flight->lease);
	if (lease == NULL || lease->owner == 0 || lease->owner == (uint32) MyProcPid)
		return;
	Assert(nnoted < maxnoted);
	noted[nnoted++] = (QlogLeased) {.lease = lease->id, .partition = request->partition, .position = request->position};
}

void
qlog_at_work_end(bool committed)
{
	if (committed)
		qlog_calls_stop(noted, nnoted);
	for (uint32 i = 0; committed && i < qlog_stage.nchanges; i++)
	{
		if (qlog_stage.changes[i].kind == QLOG_CHANGE_DROPPED)
			qlog_calls_stop(&(QlogLeased) {.queue = qlog_stage.changes[i].queue.id}, 1);
	}
	noted = NULL;
	nnoted = maxnoted = 0;
}
