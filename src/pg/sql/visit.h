/*
 * visit.h
 *		Walks over the messages of one consumer group, which peek.c and dead.c lend to export.c.
 *
 * A walk takes the state lock in shared mode for a slice at a time, and calls its visitor without
 * any lock. It raises XX001 if a message is damaged.
 */
#ifndef QLOG_SQL_VISIT_H
#define QLOG_SQL_VISIT_H

#include "pg/commit/stage.h"
#include "pg/message/fetch.h"

/* The messages to visit. The caller has checked the privilege. */
typedef struct QlogSelection
{
	QlogName	name;
	QlogQueue	queue;
	QlogName	group;
	bool		by_partition;
	QlogName	partition;
} QlogSelection;

/* A message that has been read. Its pointers are valid until the visitor returns. */
typedef struct QlogVisited
{
	const QlogLocation *loc;
	QlogName	partition;
	QcMessage	message;
	int64		created_at;
} QlogVisited;

typedef void (*QlogVisitor) (void *context, const QlogVisited *visited);

/* Visit the unexpired messages that the group has not finished, in order within each partition. */
extern void qlog_visit_unfinished(const QlogSelection *selection, QlogVisitor visit, void *context);

/* Visit the group's dead letters from all partitions, oldest first, unless they have no payload. */
extern void qlog_visit_dead(const QlogSelection *selection, QlogVisitor visit, void *context);

#endif							/* QLOG_SQL_VISIT_H */
