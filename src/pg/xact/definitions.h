/*
 * definitions.h
 *		Spreading many changes of definitions over the parts of a transaction (parts.h).
 *
 * A change of a definition creates, alters or drops a queue or a group, or it seeks or purges. Up
 * to QLOG_DEFINITIONS_MAX of them share the transaction's first entry. More are sorted by queue and
 * get parts of their own. The changes to one queue and its groups stay in one part, so no push ever
 * falls between an unsubscribe and a subscribe. Only purges, the definitions of groups and the seeks of single
 * partitions are cut anywhere, because a queue can have any number of these.
 *
 * PostgreSQL's commit record decides all parts. While COMMIT settles them, all their queues are
 * marked as changing: pops find nothing, new pushes wait, and retention passes them by. So no
 * session works on the new state of one queue and then on the old state of another. The marks are
 * not stored, because a start settles all parts before it serves.
 *
 * The only caller is parts.c.
 */
#ifndef QLOG_XACT_DEFINITIONS_H
#define QLOG_XACT_DEFINITIONS_H

#include "pg/xact/stage.h"

#define QLOG_DEFINITIONS_MAX 32

static inline bool
qlog_staged_defines(const QlogStaged *staged)
{
	return staged->op.kind == QC_OP_EFFECT && staged->queue != 0 && !qlog_staged_adds(staged);
}

/* Do the changes of the closed stage need parts of their own? in_parts says that other work does. */
extern bool qlog_definitions_need_parts(bool in_parts);

/* Sort the changes, and leave out the ones that later ones undo. The functions below need this. */
extern void qlog_definitions_arrange(void);

/*
 * Return the operations of the next part in the current memory context, or NULL if none is left.
 * Seeks of single partitions come last, and only if `seeks` is set. They must follow the pushes,
 * whose parts may create their partitions.
 */
extern QcOp *qlog_definitions_next(bool seeks, uint32 *nops);

/* Return the transaction's queue_alter of this queue in *op, or return false if it has none. */
extern bool qlog_definitions_find_alter(uint64 queue, QcOp *op);

/*
 * Mark all queues of the changes as changing, or end that. Only one transaction at a time may have
 * such marks (qlog_parts_exclude_purges). Takes the state lock in short holds; never raises.
 */
extern void qlog_definitions_mark(bool changing);

/* Decode the staged change of a queue or a group with this operation number. */
extern QcEffect qlog_definitions_decode(uint32 number);

#endif							/* QLOG_XACT_DEFINITIONS_H */
