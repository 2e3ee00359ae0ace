/*
 * unseen.h
 *		Remembering that a snapshot sees no message of a group's ready list.
 *
 * A pop under an old snapshot passes over the partitions whose next messages are too new. Without this
 * memory, each empty pop of the transaction would visit them all again.
 *
 * A long walk over the list begins a *watch* of the group. Whatever may let a cursor offer another message
 * ends the watch, and so voids what all walks have found. Only a plain push does not, because it is newer than
 * their snapshots. All functions need the state lock exclusively.
 */
#ifndef QC_DELIVERY_UNSEEN_H
#define QC_DELIVERY_UNSEEN_H

#include "core/state/sight.h"

/* Return the sight's walk over this group's ready list, which is zeroed if it is void. The sight must have walks. */
extern QcUnseenWalk *qc_unseen_walk(const QcState *st, const QcSight *sight, const QcGroup *group);

/*
 * A choice has passed over `passed` cursors from `first` on, whose next messages it does not see, and has moved them to the end.
 * `is_complete` says that it has come to the end of the list, or to the cursor at which the walk began.
 */
extern void qc_unseen_note(QcState *st, QcUnseenWalk *walk, QcGroup *group, QcRef first, uint32_t passed, bool is_complete);

/* The cursor's partition was stable up to `stable`, and has grown. Is its next message the same as before, or newly pushed? */
extern bool qc_unseen_keeps_watch(QcState *st, const QcCursor *cursor, uint64_t stable);

#endif							/* QC_DELIVERY_UNSEEN_H */
