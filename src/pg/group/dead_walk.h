/*
 * dead_walk.h
 *		Finding and walking through the dead letters of a consumer group.
 *
 * Dead letters are the messages of a group's side queue, oldest first. They are located in
 * slices under the shared state lock, and their bytes are read without it. No lock may be held.
 */
#ifndef QLOG_GROUP_DEAD_WALK_H
#define QLOG_GROUP_DEAD_WALK_H

#include "pg/capture/capture.h"
#include "pg/read/fetch.h"
#include "pg/xact/stage.h"

#include "core/state/walk.h"

/* A dead letter. Unless it has a note, only its location is known before qlog_dead_read. */
typedef struct QlogDeadLetter
{
	QlogLocation loc;			/* in the side queue; attempt counts deliveries */
	bool		described;		/* are attempt, origin and cause known? */
	uint64		target;			/* partition that it comes from; 0 without a note */
	uint64		origin;			/* position there */
	uint8		cause;			/* QC_DEAD_* */
} QlogDeadLetter;

/* A walk through a side queue, with the letters of the current step. */
typedef struct QlogDeadWalk
{
	uint64		side;
	uint64		next;			/* position to go on with */
	QcRef		hint;			/* in the memory index */
	uint64	   *selected;		/* the only positions to visit, ascending; NULL = all */
	uint32		nselected;
	uint32		maxselected;
	uint32		n;
	QlogDeadLetter letters[QC_WALK_SLICE];
} QlogDeadWalk;

/* Locate the letter at a position, with a hint as for qlog_locate. The caller holds the state lock. */
extern void qlog_dead_locate(QcPartition *side, uint64 position, QcRef *hint, QlogDeadLetter *letter);

/* Begin a walk through a side queue, in palloc'd memory. */
extern QlogDeadWalk *qlog_dead_begin_walk(uint64 side);

/* Count the letters of the walk's side queue, with those that this transaction has taken. */
extern uint64 qlog_dead_count(const QlogDeadWalk *walk);

/*
 * Let a new walk pass over letters that have none of these ids, if looking the ids up is cheaper than
 * reading all. The caller must still compare the ids.
 */
extern void qlog_dead_narrow(QlogDeadWalk *walk, const QlogQueue *queue, const uint8 *ids, uint32 nids);

/*
 * Advance to the next letters that this transaction has not taken, and make them readable. Returns
 * false at the end.
 */
extern bool qlog_dead_next_letters(QlogDeadWalk *walk);

/* The same for the letter at one position. Returns false if there is none. */
extern bool qlog_dead_find(uint64 side, uint64 position, QlogDeadLetter *letter);

/* Likewise, even if this transaction has taken the letter. */
extern bool qlog_dead_find_committed(uint64 side, uint64 position, QlogDeadLetter *letter);

/*
 * Advance over letters without locating them, and return their number, which is 0 at the end. They
 * are all that [*first, walk->next) holds, or ever will. A span includes gaps, so the caller must remove all spans.
 */
extern uint64 qlog_dead_next_span(QlogDeadWalk *walk, uint64 *first);

/* Read a letter as qlog_fetch_try does, and complete its description. */
extern QcStatus qlog_dead_read(QlogDeadLetter *letter, QcMessage *message, int64 *created_at, QcError *err);

/* The same, but returns false if the letter is gone or has no payload, and raises other errors. */
extern bool qlog_dead_read_payload(QlogDeadLetter *letter, QcMessage *message, int64 *created_at);

/*
 * Return the name of a partition, for a letter whose frame lacks it. If the partition is gone, the
 * name is empty and *null is set. Takes the state lock in shared mode.
 */
extern Datum qlog_dead_partition_datum(uint64 id, bool *null);

/* Return the name of a letter's partition. The frame of a very large letter lacks that name. */
extern QlogName qlog_dead_partition_name(const QlogDeadLetter *letter, const QcMessage *message);

/* Record that the commit deletes or redrives a letter of a group. This reads the letter. A damaged one has no id, and gets no row. */
extern void qlog_dead_capture(QcPastKind kind, const QlogQueue *queue, QlogName group, QlogDeadLetter *letter);

/*
 * Return the id of a group's side queue, or 0. Raises an error if the group does not exist. Takes
 * the state lock in shared mode.
 */
extern uint64 qlog_dead_side_of_group(const QlogQueue *queue, QlogName queue_name, QlogName group_name);

#endif							/* QLOG_GROUP_DEAD_WALK_H */
