/*
 * finish_capture.c
 *		From the request for a message to the rows of its groups (finish_capture.h).
 */
#include "pg/change/finish_capture.h"

#include "pg/base/times.h"
#include "pg/group/copies.h"
#include "pg/shared/shmem.h"
#include "pg/xact/stage_answer.h"

#include "core/delivery/side_queue.h"

void
qlog_own_answers_find(const QlogFinish *request, QlogOwnAnswers *own)
{
	QlogCopy	copy;

	own->n = 0;
	if (qlog_stage.ndone == 0)
		return;
	qlog_copy_init(&copy, request->queue, request->partition, request->position, request->id);
	(void) qlog_copy_look(&copy);
	for (const QlogHolder *holder = copy.holders; holder < copy.holders + copy.n; holder++)
	{
		if (holder->lease != 0 && qlog_stage_is_done(holder->lease, request->partition, request->position))
			own->leases[own->n++] = holder->lease;
	}
}

static const QcLease *
changed_lease_of(const QcHolder *holder)
{
	return holder == NULL || holder->flight == NULL ? NULL : QC_AT(qlog_state, QcLease, holder->flight->lease);
}

/* A replacement overrides the earlier requests for its twin, but a dead letter that one of them has made stays. */
static bool
changed_has_died(const QlogFinish *request, const QcHolder *holder)
{
	for (const QlogFinish *earlier = request; request->is_replaced && holder != NULL && earlier->previous != 0;)
	{
		earlier = &qlog_stage.finishes[earlier->previous - 1];
		if (earlier->dies && earlier->partition == request->partition && earlier->position == request->position &&
			(earlier->group == QLOG_ALL_GROUPS || earlier->group == holder->group->id))
			return true;
	}
	return request->dies;
}

static QcPastKind
changed_kind_of(const QlogFinish *request, const QcHolder *holder)
{
	if (request->due != QLOG_DELETE)
		return QC_PAST_POSTPONED;
	if (changed_has_died(request, holder))
		return QC_PAST_DEAD;
	if (request->is_replaced)
		return QC_PAST_REPLACED;
	return request->is_ack ? QC_PAST_ACKED_BY_DELETE : QC_PAST_DELETED;
}

void
qlog_finish_capture(const QlogFinish *request, const QcPartition *partition, const QcHolder *holder, bool is_first)
{
	const QcQueue *queue = QC_AT(qlog_state, QcQueue, partition->queue);
	QlogEvent	event = {.kind = changed_kind_of(request, holder), .queue = qlog_recording_in_state(queue)};
	const QcLease *lease = event.kind == QC_PAST_POSTPONED || event.kind == QC_PAST_ACKED_BY_DELETE ? changed_lease_of(holder) : NULL;
	QlogEventJob job = {.partition = partition->id, .position = request->position, .id = request->id, .dedup = request->dedup};
	uint64		place[] = {request->partition, request->position};
	QlogLeasedId leased;

	/*
	 * A reschedule has a row only if it ends a delivery and puts the job off. In pgmq it is how a
	 * consumer keeps a message.
	 */
	if (event.kind == QC_PAST_POSTPONED && (lease == NULL || request->due <= qlog_now() || queue->options.value[QC_OPT_NUMBERED] != 0))
		return;

	/* The other groups would only have passed over a letter that was redriven to one. */
	if (request->addressee != 0 && holder != NULL && holder->group->id != request->addressee - 1)
		return;

	/* The id of a damaged message is not known, and its place stands in for it. */
	if (memcmp(request->id, place, QC_ID_SIZE) == 0)
		return;
	if (holder != NULL)
		event = qlog_event_in_state(event.kind, holder->group, lease);
	if (!is_first && lease == NULL && !request->dies)
		event.queue.trace_every = 0;
	event.is_at_commit = !request->unlocked;
	if (!qlog_capture_begin(&event))
		return;
	if (holder != NULL && holder->flight != NULL)
		job.attempt = holder->flight->attempt + (qlog_shared_ids_find(job.partition, job.position, &leased) ? leased.earlier_attempts : 0);
	if (partition->side == QC_SIDE_DELAY)
	{
		job.partition = qc_side_find(qlog_state, partition, request->position)->target;
		job.position = QLOG_NO_PLACE;
	}
	job.name = qlog_event_partition(qc_resident_by_id(qlog_state, job.partition));
	qlog_capture_job(&job);
}

static bool
changed_is_answered(const QcHolder *holder, const QlogOwnAnswers *own)
{
	const QcLease *lease = changed_lease_of(holder);

	for (uint32 i = 0; own != NULL && lease != NULL && i < own->n; i++)
	{
		if (own->leases[i] == lease->id)
			return true;
	}
	return false;
}

void
qlog_finish_capture_all(const QlogFinish *last, const QlogFinish *const *requests, const QcPartition *partition,
						const QcHolders *found, const QlogOwnAnswers *own)
{
	bool		is_first = true;

	if (found->n == 0)
		qlog_finish_capture(last, partition, NULL, true);
	for (uint32 i = 0; i < found->n; i++)
	{
		const QlogFinish *request = requests == NULL ? last : requests[i];

		if (request == NULL || changed_is_answered(&found->holders[i], own))
			continue;
		qlog_finish_capture(request, partition, &found->holders[i], is_first);
		is_first = false;
	}
}
