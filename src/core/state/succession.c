/*
 * succession.c
 *		The handover of a queue to its successor (see succession.h).
 */
#include "core/state/succession.h"

#include "core/state/wait.h"

void
qc_handover_set(QcState *st, QcQueue *queue, QcHandover stage)
{
	qc_assert_exclusive(st);
	qc_assert(queue->state != QC_QUEUE_DEAD);
	queue->handover = (uint8_t) stage;
	for (QcRef ref = qc_queue_delivers(queue) ? queue->groups : 0; ref != 0; ref = QC_AT(st, QcGroup, ref)->next)
		qc_wake_resumed(st, QC_AT(st, QcGroup, ref));
}

static QcSuccession *
succession_find(QcState *st, uint64_t queue)
{
	qc_assert_locked(st);
	for (int i = 0; i < QC_SUCCESSIONS; i++)
	{
		if (st->successions[i].queue == queue)
			return &st->successions[i];
	}
	return NULL;
}

void
qc_succession_note(QcState *st, uint64_t queue, uint64_t successor)
{
	QcSuccession *slot = succession_find(st, queue);

	qc_assert_exclusive(st);
	if (slot == NULL && successor != 0)
		slot = &st->successions[st->nsuccessions++ % QC_SUCCESSIONS];
	if (slot != NULL)
		*slot = (QcSuccession) {queue, successor};
}

/* A successor is noted before its transaction commits, and counts once the old queue is dead. */
uint64_t
qc_successor_of(QcState *st, uint64_t queue)
{
	const QcQueue *old = qc_queue_by_id(st, queue);
	const QcSuccession *slot = old == NULL || old->state == QC_QUEUE_DEAD ? succession_find(st, queue) : NULL;

	return slot == NULL ? 0 : slot->successor;
}

QcStatus
qc_succession_check(QcState *st, uint64_t queue, QcError *err)
{
	const QcQueue *old = qc_queue_by_id(st, queue);

	if ((old != NULL && old->handover == QC_HANDOVER_FROZEN) || qc_successor_of(st, queue) != 0)
		return qc_error_set(err, QC_RETRY, "a concurrent transaction has switched on the queue's replication");
	return QC_OK;
}
