/*
 * travel.c
 *		Which queues and effects travel in the WAL to standbys.
 */
#include "core/state/travel.h"

#define QC_WITH_NOTHING			 {QC_SUBJECT_NOTHING, 0}
#define QC_WITH_SERVER			 {QC_SUBJECT_SERVER, 0}
#define QC_WITH_CATALOG(field)	 {QC_SUBJECT_CATALOG, fixed->field}
#define QC_WITH_QUEUE(field)	 {QC_SUBJECT_QUEUE, fixed->field}
#define QC_WITH_PARTITION(field) {QC_SUBJECT_PARTITION, fixed->field}
#define QC_WITH_LEASE(field)	 {QC_SUBJECT_LEASE, fixed->field}
#define QC_WITH_ITEMS			 {QC_SUBJECT_PARTITION, effect->nitems == 0 ? 0 : qc_load_u64(effect->items)}

#define NOTHING(name)
#define SUBJECT(number, NAME, name, Struct, travel, fields, items) \
	case QC_EFFECT_##NAME: \
		{ \
			const Struct *fixed = &effect->u.name; \
			(void) fixed; \
			return (QcSubject) travel; \
		}

QcSubject
qc_effect_subject(const QcEffect *effect)
{
	qc_assert(qc_effect_name(effect->kind) != NULL);

	/* Only the seek of a whole group defines anything. The others name positions. */
	if (effect->kind == QC_EFFECT_SEEK && effect->u.seek.mode != QC_SEEK_GROUP)
		return (QcSubject) {QC_SUBJECT_QUEUE, effect->u.seek.queue};
	switch (effect->kind)
	{
			QC_EFFECT_LIST(SUBJECT, NOTHING, NOTHING, NOTHING, NOTHING, NOTHING, NOTHING)
		case QC_EFFECT_KIND_END:
			break;
	}
	return (QcSubject) QC_WITH_NOTHING;
}

QcQueue *
qc_subject_queue(QcState *st, QcSubject subject)
{
	qc_assert_locked(st);
	if (subject.kind == QC_SUBJECT_PARTITION)
		return qc_partition_queue(st, subject.id);
	if (subject.kind == QC_SUBJECT_LEASE)
	{
		const QcLease *lease = qc_lease_listed(st, subject.id);

		return lease == NULL ? NULL : QC_AT(st, QcQueue, lease->queue);
	}
	return subject.id == 0 ? NULL : qc_queue_by_id(st, subject.id);
}

bool
qc_effect_travels(QcState *st, const QcEffect *effect)
{
	QcSubject	subject = qc_effect_subject(effect);
	const QcQueue *queue;

	qc_assert_locked(st);
	if (st->replicating && (subject.kind == QC_SUBJECT_SERVER || subject.kind == QC_SUBJECT_CATALOG))
		return true;
	queue = qc_subject_queue(st, subject);
	return queue != NULL && qc_queue_travels(st, queue);
}
