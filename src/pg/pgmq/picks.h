/*
 * picks.h
 *		The order in which a read visits the partitions of a queue.
 *
 * pgmq serves its groups by their lowest msg_id, while a pop serves partitions in turn. With few ready
 * partitions a read looks at their first messages, and then pops from each by name. With many, that would
 * cost as much as there are groups, so they take turns. The result is only advice: each pop decides anew.
 */
#ifndef QLOG_PGMQ_PICKS_H
#define QLOG_PGMQ_PICKS_H

#include "pg/pop/pop_take.h"
#include "pg/pgmq/queue.h"

#define PGMQ_PICKS_MAX 32

/* How a read treats groups. */
typedef enum PgmqOrder
{
	PGMQ_BY_ID,					/* not at all */
	PGMQ_BY_GROUP,				/* one group after the other */
	PGMQ_ROUND_ROBIN,
	PGMQ_HEADS					/* one message of each */
} PgmqOrder;

/* A ready partition, and what to take from it. */
typedef struct PgmqPick
{
	PopName		name;
	uint32		quota;
	uint64		number;			/* of its next message */
	QlogLocation *locs;			/* of its first messages */
	uint32		nlocs;
} PgmqPick;

/* The advice for one read. */
typedef struct PgmqPicks
{
	PgmqPick   *picks;
	uint32		n;				/* 0 if the partitions take turns */
	uint32		ready;			/* partitions that could deliver, counted up to a limit */
	uint32		tries;			/* empty pops after which all busy partitions have been passed */
} PgmqPicks;

/* Plan a read of `wanted` messages. Takes the state lock, and reads messages. */
extern PgmqPicks qlog_pgmq_picks(const PgmqQueue *queue, PgmqOrder order, uint32 wanted);

#endif							/* QLOG_PGMQ_PICKS_H */
