/*
 * dead_walk.h
 *		Finding and walking through the dead letters of a consumer group.
 *
 * Dead letters are the items of a group's side queue, oldest first. Their locations are noted in
 * slices under the shared state lock, and their bytes are read without it. No lock may be held.
 */
#ifndef QLOG_MESSAGE_DEAD_WALK_H
#define QLOG_MESSAGE_DEAD_WALK_H

#include "pg/message/peek_walk.h"

#include "core/state/walk.h"

/* A dead letter as the state describes it. */
typedef struct QlogDeadLetter
{
	QlogLocation loc;			/* in the side queue; attempt counts deliveries */
	uint64		target;			/* partition that it comes from */
	uint64		origin;			/* position there */
	uint8		cause;			/* QC_DEAD_* */
} QlogDeadLetter;

/* A walk through a side queue, with the letters of the current step. */
typedef struct QlogDeadWalk
{
	uint64		side;
	uint64		next;			/* position to go on with */
	QcRef		hint;			/* item before it, may be gone */
	uint32		n;
	QlogDeadLetter letters[QC_WALK_SLICE];
} QlogDeadWalk;

/* A group that has letters. */
typedef struct QlogDeadGroup
{
	uint64		side;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} QlogDeadGroup;

/* Begin a walk through a side queue, in palloc'd memory. */
extern QlogDeadWalk *qlog_dead_begin_walk(uint64 side);

/* Advance to the next step that has letters, and make them readable. Returns false at the end. */
extern bool qlog_dead_next_letters(QlogDeadWalk *walk);

/*
 * Return a palloc'd array of the queue's groups that have letters. Takes the state lock in shared
 * mode.
 */
extern QlogDeadGroup *qlog_dead_list_groups(uint64 queue_id, uint32 *n);

/*
 * Return the name of a partition, for a letter whose frame lacks it. If the partition is gone, the
 * name is empty and *null is set. Takes the state lock in shared mode.
 */
extern Datum qlog_dead_partition_datum(uint64 id, bool *null);

/* Return the name of a letter's partition. The frame of a very large letter lacks that name. */
extern QlogName qlog_dead_partition_name(const QlogDeadLetter *letter, const QcMessage *message);

/*
 * Return the id of a group's side queue, or 0. Raises an error if the group does not exist. Takes
 * the state lock in shared mode.
 */
extern uint64 qlog_dead_side_of_group(const QlogQueue *queue, QlogName group_name);

/* Visit the group's dead letters from all partitions, oldest first, unless they have no payload. */
extern void qlog_visit_dead(const QlogSelection *selection, QlogVisitor visit, void *context);

#endif							/* QLOG_MESSAGE_DEAD_WALK_H */
