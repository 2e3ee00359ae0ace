/*
 * raise.h
 *		The raises of a partition, and the rank that a cursor has from them or from its band.
 *
 * A message never overtakes one of its own partition, but lends its priority to those before it. So a partition needs to know
 * only the highest priority at or behind each position. A *raise* says that the positions below its end have at least some
 * priority. A new one replaces all that are not higher, so the older raises have lower ends and higher priorities, and there is
 * at most one for each priority. The messages behind the newest raise have the priority 0.
 *
 * The caller holds the state lock, exclusively for a change.
 */
#ifndef QC_STATE_RAISE_H
#define QC_STATE_RAISE_H

#include "core/state/state.h"

/* The positions of a partition below `end` have at least this priority. */
typedef struct QcRaise
{
	uint64_t	end;
	QcRef		older;
	int8_t		priority;
} QcRaise;

#define QC_RAISES_PER_EFFECT 2	/* objects that qc_raise_messages may take */

/* The rank of a cursor, and how far it holds. */
typedef struct QcRank
{
	int8_t		rank;
	uint64_t	positions;		/* from the cursor's next message on; UINT64_MAX = all */
} QcRank;

/* Note that the newest messages of an ordinary partition, [first, end), have this priority. Returns false if the memory is full. */
extern bool qc_raise_messages(QcState *st, QcPartition *partition, uint64_t first, uint64_t end, int8_t priority, bool credited);

/* Add a raise that is newer than all others. Returns false if the memory is full. */
extern bool qc_raise_add(QcState *st, QcPartition *partition, uint64_t end, int8_t priority, bool credited);

/* Return the newest raise, or NULL. A side queue has none. */
static inline QcRaise *
qc_raise_newest(const QcState *st, const QcPartition *partition)
{
	return partition->side == QC_SIDE_NONE ? QC_AT(st, QcRaise, partition->raises) : NULL;
}

extern void qc_raises_free(QcState *st, QcPartition *partition);

/* Work out the rank that a cursor should have now. QcDirty.rank has the one under which it is listed. */
extern QcRank qc_cursor_rank(const QcState *st, const QcCursor *cursor);

#endif							/* QC_STATE_RAISE_H */
