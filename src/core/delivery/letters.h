/*
 * letters.h
 *		Dead letters: the messages of a group's dead side queue.
 *
 * Like the messages of a partition, letters have no objects in memory. A position holds a letter
 * unless it lies below the start, in a range (core/state/range.h), or in an entry that has not
 * committed. A letter counts as soon as its own entry is settled, even behind an undecided one. In a
 * replay it may be removed before that. QcPartition.visible is the number of letters, and
 * QcQueue.dead their sum.
 *
 * A letter's frame says where it comes from and why. The frames of version 1.0 do not, and neither
 * does one that would be too large with these fields. Such a letter has a *note* instead, which is
 * an item of the side queue (side_queue.h).
 *
 * The caller holds the state lock, exclusively for changes.
 */
#ifndef QC_DELIVERY_LETTERS_H
#define QC_DELIVERY_LETTERS_H

#include "core/state/state.h"

/* Count the letters in [first, end). */
extern uint64_t qc_letters_count(const QcState *st, const QcPartition *side, uint64_t first, uint64_t end);

static inline bool
qc_letters_has(const QcState *st, const QcPartition *side, uint64_t position)
{
	return qc_letters_count(st, side, position, position + 1) > 0;
}

/* Find the first run of letters [*first, *end) at or above `from`. Returns false if there is none. */
extern bool qc_letters_next(const QcState *st, const QcPartition *side, uint64_t from, uint64_t *first,
							uint64_t *end);

/* These positions have just been settled: count their letters, or free their notes. */
extern void qc_letters_settled(QcState *st, QcPartition *side, const QcPending *pending);

/* Would a removal that begins here need a range of its own, and so take memory for good? */
extern bool qc_letters_would_split(const QcState *st, const QcPartition *side, uint64_t first);

/*
 * Remove the letters of [first, first + count). `spare` is an object of the class PENDING, which is
 * freed to make room for the range, so this cannot fail. The oldest letters leave by a move of the
 * start, however many gaps lie among them. Retention frees those later.
 */
extern void qc_letters_remove(QcState *st, QcPartition *side, uint64_t first, uint32_t count, QcRef spare);

/* Remove all letters, and free notes and ranges within *budget. Returns true if none is left. */
extern bool qc_letters_clear(QcState *st, QcPartition *side, uint32_t *budget);

/*
 * Count the letters of a side queue whose rows have been loaded. In a row of version 1.0 only the notes
 * tell which positions hold letters, so the others become ranges. Returns false if memory is full.
 */
extern bool qc_letters_loaded(QcState *st, QcPartition *side);

#endif							/* QC_DELIVERY_LETTERS_H */
