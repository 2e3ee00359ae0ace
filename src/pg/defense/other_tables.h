/*
 * other_tables.h
 *		The triggers of the application's tables, while one of our tables is written as a superuser.
 *
 * A superuser's trigger on one of our tables may write any other table, and so may a cascade. Since qlog writes its
 * tables as their owner, all of that runs as a superuser. No trigger or cascade of those other tables is ever skipped.
 * The statement fails with 42501 if it could fire a trigger that runs an ordinary role's code as a superuser.
 */
#ifndef QLOG_DEFENSE_OTHER_TABLES_H
#define QLOG_DEFENSE_OTHER_TABLES_H

#include "postgres.h"

#include "executor/executor.h"

/*
 * While one of our tables is written as a superuser, this is the role of the innermost statement that is no cascade,
 * and so fires the AFTER triggers. Otherwise it is InvalidOid.
 */
extern Oid	qlog_triggers_writer;

/* Is this the statement of a foreign key's action, whose AFTER triggers are fired by the statement that has caused it? */
static inline bool
qlog_is_cascade(const EState *executor)
{
	return (executor->es_top_eflags & EXEC_FLAG_SKIP_TRIGGERS) != 0;
}

/* Check a relation that a statement writes. Call this only while qlog_triggers_writer is valid. */
extern void qlog_other_tables_check(const QueryDesc *query, ResultRelInfo *target);

/* Do the same for COPY FROM or TRUNCATE, whose event is TRIGGER_TYPE_INSERT or TRIGGER_TYPE_TRUNCATE. */
extern void qlog_other_tables_check_event(Relation relation, int event);

#endif							/* QLOG_DEFENSE_OTHER_TABLES_H */
