/*
 * unseen.c
 *		The walks of a snapshot over ready lists, and the watch of a group (unseen.h).
 */
#include "core/delivery/unseen.h"

#define LONG_WALK 32			/* cursors; a shorter walk is cheap, and begins no watch */

QcUnseenWalk *
qc_unseen_walk(const QcState *st, const QcSight *sight, const QcGroup *group)
{
	uint64_t	queue = QC_AT(st, QcQueue, group->queue)->id;
	QcUnseenWalk *walk = &sight->walks[(queue + group->id) % QC_UNSEEN_WALKS];
	bool		is_current = walk->queue == queue && walk->group == group->id && group->is_watched && walk->watch == st->watches;

	/* Another pop may have turned the list, so that the walk would leave cursors out. */
	if (!is_current || (!walk->is_complete && walk->next != group->ready.head))
		*walk = (QcUnseenWalk) {0};
	return walk;
}

void
qc_unseen_note(QcState *st, QcUnseenWalk *walk, QcGroup *group, QcRef first, uint32_t passed, bool is_complete)
{
	qc_assert_exclusive(st);
	if (walk->first == 0 && passed < LONG_WALK)
		return;

	/*
	 * The count tells this watch from earlier ones. The walks over other groups must begin again
	 * too.
	 */
	if (!group->is_watched)
		st->watches++;
	group->is_watched = 1;
	if (walk->first == 0)
		*walk = (QcUnseenWalk) {.queue = QC_AT(st, QcQueue, group->queue)->id, .group = group->id, .watch = st->watches, .first = first};
	walk->next = group->ready.head;
	walk->is_complete = is_complete;
}

/* A message that has fallen due is as old as its delayed push, which the bound of its record tells. */
bool
qc_unseen_keeps_watch(QcState *st, const QcCursor *cursor, uint64_t stable)
{
	const QcIndexEntry *entry;

	if (cursor->stopped)
		return false;
	if (cursor->fetch < stable)
		return true;
	entry = qc_index_from(st, QC_AT(st, QcPartition, cursor->partition), cursor->fetch, cursor->hint);
	return entry != NULL && entry->first <= cursor->fetch && entry->seq != 0 && entry->bound == entry->seq;
}
