/*
 * travel.h
 *		Which queues and effects travel in the WAL to standbys.
 *
 * The answer follows from the state at the effect's seq, so a primary and its followers agree. An
 * entry travels if one of its effects does. The table in core/format/effect.h has the rule for
 * each effect.
 *
 * Invariant: on a replicating server, a queue that does not travel never begins to travel under
 * the same id. The caller holds the state lock in either mode.
 */
#ifndef QC_STATE_TRAVEL_H
#define QC_STATE_TRAVEL_H

#include "core/state/state.h"

/* The object through which an effect belongs to a queue. */
typedef enum QcSubjectKind
{
	QC_SUBJECT_NOTHING,
	QC_SUBJECT_SERVER,
	QC_SUBJECT_CATALOG,			/* the definition of a queue */
	QC_SUBJECT_QUEUE,			/* the messages of a queue */
	QC_SUBJECT_PARTITION,
	QC_SUBJECT_LEASE
} QcSubjectKind;

/* The subject of an effect, with the id of its queue, partition or lease. */
typedef struct QcSubject
{
	QcSubjectKind kind;
	uint64_t	id;
} QcSubject;

/* Do the messages of the queue travel? */
static inline bool
qc_queue_travels(const QcState *st, const QcQueue *queue)
{
	int64_t		option = queue->options.value[QC_OPT_REPLICATION];

	return option == QC_REPLICATION_WAL || (option == QC_REPLICATION_AUTO && st->replicating);
}

/* Look the effect up in the table of effects. Needs no lock. */
extern QcSubject qc_effect_subject(const QcEffect *effect);

/* Return the queue of a subject, or NULL if it has none or the state does not know it. */
extern QcQueue *qc_subject_queue(QcState *st, QcSubject subject);

/* Does the effect travel? Ask before applying it, because it may end its own subject. */
extern bool qc_effect_travels(QcState *st, const QcEffect *effect);

#endif							/* QC_STATE_TRAVEL_H */
