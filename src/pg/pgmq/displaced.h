/*
 * displaced.h
 *		The messages of a group that a pop would overtake.
 *
 * A delayed message waits outside of its partition, and joins its end when it falls due. pgmq goes by ids, so a grouped
 * read asks here before it returns what it has popped. Each process remembers how far it has checked a partition, so it
 * reads each message only once for this.
 */
#ifndef QLOG_PGMQ_DISPLACED_H
#define QLOG_PGMQ_DISPLACED_H

#include "pg/pop/pop_take.h"
#include "pg/pgmq/record.h"

/* The lowest numbers of a partition's displaced messages, or PG_UINT64_MAX. */
typedef struct PgmqDisplaced
{
	uint64		delayed;		/* of those that are still delayed */
	uint64		late;			/* of those that stand behind a higher number; it may be finished */
} PgmqDisplaced;

/* Any delayed message below `head` holds the group up, so `delayed` may then be any of these. */
extern PgmqDisplaced qlog_pgmq_displaced(const PgmqQueue *queue, const PopName *partition, uint64 head);

/* Check the whole partition again next time, because its lowest late message is about to go. */
extern void qlog_pgmq_displaced_forget(const PopName *partition);

#endif							/* QLOG_PGMQ_DISPLACED_H */
