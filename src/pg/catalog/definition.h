/*
 * definition.h
 *		The definition of a queue, as the calls of SQL functions that recreate it without messages.
 *
 * queue_definitions() prints these calls, and a restore makes them (pg/sql/dump.c).
 */
#ifndef QLOG_CATALOG_DEFINITION_H
#define QLOG_CATALOG_DEFINITION_H

#include "pg/xact/stage.h"

#include "nodes/pg_list.h"
#include "nodes/value.h"

/* A function, and the text of its arguments after the queue's name. */
typedef struct QlogCall
{
	const char *function;
	const char *first;
	const char *second;			/* NULL if there is only one */
} QlogCall;

/*
 * Return the names of a queue's groups as this transaction sees them, as Strings in order of creation.
 * The default group has the name "". Takes the state lock in shared mode.
 */
extern List *qlog_definition_groups(const QlogQueue *queue);

/* Append a QlogCall to a list. */
extern List *qlog_definition_add(List *calls, const char *function, const char *first, const char *second);

/* Return the QlogCalls for a queue with these groups, in order. */
extern List *qlog_definition(const QlogQueue *queue, List *groups);

/* Format privileges as a list such as "push, pop", and read such a list. */
extern const char *qlog_privilege_list(AclMode privileges);
extern AclMode qlog_privileges_of_list(const char *list);

/* Name the paused side of a queue with these flags, or return NULL if it is not paused. */
extern const char *qlog_paused_side(uint8 flags);

/* The reverse. Raises 22023 for any other name. */
extern uint8 qlog_paused_flags(const char *side);

#endif							/* QLOG_CATALOG_DEFINITION_H */
