/*
 * definition.h
 *		The definition of a queue, as the calls of SQL functions that recreate it without messages.
 *
 * queue_definitions() prints these calls, and a restore makes them (pg/dump/dump.c).
 */
#ifndef QLOG_CATALOG_DEFINITION_H
#define QLOG_CATALOG_DEFINITION_H

#include "pg/xact/stage.h"

#include "nodes/pg_list.h"
#include "nodes/value.h"

/* These stand for queue_set and queue_pause with a consumer group, which is `first`. The former has all its options in `second`, as JSON. */
#define QLOG_CALL_SET_GROUP "set_group"
#define QLOG_CALL_PAUSE_GROUP "pause_group"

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

/* Return the QlogCalls for a queue with these groups and their definitions (group_definition.h), in order. */
extern List *qlog_definition(const QlogQueue *queue, List *groups, const List *definitions);

/* The same for a queue as this transaction sees it. */
extern List *qlog_definition_now(const QlogQueue *queue);

/* Return only the QlogCalls for the definitions of groups. The reverse raises 22023 for what this queue cannot have. */
extern List *qlog_definition_group_calls(const List *definitions);
extern List *qlog_definition_of_group_calls(const List *calls, const QlogQueue *queue);

/* Convert between QlogCalls and a text[] with three strings for each. */
extern List *qlog_definition_read_calls(Datum array);
extern Datum qlog_definition_write_calls(const List *calls);

/* Format privileges as a list such as "push, pop", and read such a list. */
extern const char *qlog_privilege_list(AclMode privileges);
extern AclMode qlog_privileges_of_list(const char *list);

/* Name the paused side of a queue with these flags, or return NULL if it is not paused. */
extern const char *qlog_paused_side(uint8 flags);

/* The reverse. Raises 22023 for any other name. */
extern uint8 qlog_paused_flags(const char *side);

#endif							/* QLOG_CATALOG_DEFINITION_H */
