/*
 * definition.h
 *		The definition of a queue, as the calls of SQL functions that recreate it without messages.
 *
 * queue_definitions() prints these calls, and pg_dump carries them (pg/sql/dump.c).
 */
#ifndef QLOG_CATALOG_DEFINITION_H
#define QLOG_CATALOG_DEFINITION_H

#include "pg/catalog/list.h"

#include "nodes/pg_list.h"

/* A function, and the text of its arguments after the queue's name. */
typedef struct QlogCall
{
	const char *function;
	const char *first;
	const char *second;			/* NULL if there is only one */
} QlogCall;

/* Return the queue's QlogCalls in order, palloc'ed. Takes the state lock in shared mode. */
extern List *qlog_definition(const QlogListed *listed);

/* Name the paused side of a queue with these flags, or return NULL if it is not paused. */
extern const char *qlog_paused_side(uint8 flags);

#endif							/* QLOG_CATALOG_DEFINITION_H */
