/*
 * redrive_room.h
 *		How many dead letters one redrive can move.
 *
 * The copies must fit into one transaction and onto the disk, and all their partitions must be in
 * memory at COMMIT. A redrive that ignored this would fail again and again, and could take the last room
 * from other queues on its way. So it keeps a budget and stops early. No lock may be held.
 */
#ifndef QLOG_ANSWER_REDRIVE_ROOM_H
#define QLOG_ANSWER_REDRIVE_ROOM_H

#include "pg/xact/stage.h"

/* The budget of one call. */
typedef struct QlogRedriveRoom
{
	const QlogQueue *queue;		/* that gets the copies */
	int64		memory;			/* bytes of state memory for all redrives of the transaction */
	int64		disk;
	uint64		letters;		/* charged so far */
	uint64		next;			/* the position behind the last of them */
	uint16		partition_len;	/* and its partition */
	char		partition[QLOG_NAME_MAX];
} QlogRedriveRoom;

/* Set the budget for up to so many letters. This may evict partitions, and wait for a checkpoint. */
extern void qlog_redrive_room_begin(QlogRedriveRoom *room, const QlogQueue *queue, uint64 letters);

/*
 * Charge the copy of the letter at this position. If it does not fit and is not the transaction's first,
 * return the name of the limit instead of NULL.
 */
extern const char *qlog_redrive_room_take(QlogRedriveRoom *room, uint64 position, QlogName partition, const QcMessage *copy);

#endif							/* QLOG_ANSWER_REDRIVE_ROOM_H */
