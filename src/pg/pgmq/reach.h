/*
 * reach.h
 *		Taking messages out of their turn, without touching those before them.
 *
 * A lease needs a flight, and a message can have one only if all before it have. So for a message near the head of its
 * partition, those before it are offered (core/delivery/finish.h): they become flights that any pop may take.
 *
 * A message further back is locked instead, and moved among the delayed ones at COMMIT, as by set_vt. Its copy counts the
 * read. That is no delivery to the engine, and would reach other groups. So a queue with a second group or with a limit
 * on deliveries pays for the flights.
 */
#ifndef QLOG_PGMQ_REACH_H
#define QLOG_PGMQ_REACH_H

#include "pg/pop/pop_take.h"
#include "pg/pgmq/search.h"

/* How to take some messages of a partition. */
typedef struct PgmqReach
{
	PopName		partition;
	uint32		flights;		/* a pop can name the first so many */
	bool		moves;			/* the others are to be moved; otherwise they cannot be had now */
} PgmqReach;

/* Prepare to take n messages of one partition, whose positions ascend. Raises 53200 if there is no way for lack of memory. */
extern PgmqReach qlog_pgmq_reach(const PgmqQueue *queue, const PgmqFound *found, uint32 n);

/* Lock a message, stage its move, and read it. Returns false if it is locked or has changed, or this transaction has read it. */
extern bool qlog_pgmq_move(const PgmqQueue *queue, const PgmqFound *found, int64 due, QcMessage *message);

#endif							/* QLOG_PGMQ_REACH_H */
