/*
 * row_trigger.h
 *		Checking the triggers that call queue_push_row.
 *
 * PostgreSQL does not know that a trigger's argument names a column. So the statement that makes a
 * trigger unusable is refused here, and the application's next INSERT does not fail for it.
 */
#ifndef QLOG_CATALOG_ROW_TRIGGER_H
#define QLOG_CATALOG_ROW_TRIGGER_H

#include "postgres.h"

#include "nodes/nodes.h"
#include "utils/rel.h"

/* Raise 39P01 with this detail. */
extern _Noreturn void qlog_row_trigger_misused(const char *detail);

/* Raise 39P01 or 42703 unless the trigger can work. Returns the number of its column, or 0 for none. */
extern int	qlog_row_trigger_check(Relation table, const Trigger *trigger);

/* Does the statement make a trigger, or rename or drop a column? */
extern bool qlog_row_trigger_concerns(const Node *statement);

/* After such a statement has run, raise an error if it has left one of our triggers unusable. */
extern void qlog_row_trigger_review(const Node *statement);

#endif							/* QLOG_CATALOG_ROW_TRIGGER_H */
