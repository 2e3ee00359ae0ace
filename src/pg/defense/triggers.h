/*
 * triggers.h
 *		Keeping the triggers and foreign keys of other roles off the relations of qlog's extensions.
 *
 * GRANT ALL gives a role TRIGGER and REFERENCES, and a trigger runs as whoever writes the table. So an untrusted
 * trigger (trigger_trust.h) never fires there. It is skipped with a warning, so that it stops nobody's work.
 * Where it cannot be skipped, the statement is refused: for a view, a partition, COPY and TRUNCATE.
 *
 * other_tables.h has the rule for the tables that trusted triggers write in turn.
 */
#ifndef QLOG_DEFENSE_TRIGGERS_H
#define QLOG_DEFENSE_TRIGGERS_H

#include "postgres.h"

#include "nodes/execnodes.h"

#include "pg/defense/other_tables.h"

/* Switch off the untrusted triggers of an executor's result relations. Returns the value for qlog_triggers_writer. */
extern Oid	qlog_triggers_screen(EState *executor);

/* Run a C statement that may fire the triggers of an executor's result relations. */
#define QLOG_WITH_TRUSTED_TRIGGERS(executor, statement) \
	do { \
		Oid			outer_writer = qlog_triggers_writer; \
		\
		qlog_triggers_writer = qlog_triggers_screen(executor); \
		PG_TRY(); \
		{ \
			statement; \
		} \
		PG_FINALLY(); \
		{ \
			qlog_triggers_writer = outer_writer; \
		} \
		PG_END_TRY(); \
	} while (0)

/* Is this relation a member of one of qlog's extensions? */
extern bool qlog_triggers_guards(Oid relation);

/*
 * Return a number above 0 that rises whenever a relation changes. PostgreSQL has room for only ten
 * relcache callbacks in a process, so this room shares one.
 */
extern uint64 qlog_relation_changes(void);

/* Raise 42501 if the event, such as TRIGGER_TYPE_TRUNCATE, would fire a trigger that must not run. */
extern void qlog_triggers_check(Oid relation, int event);

/* Install the executor's hooks. */
extern void qlog_triggers_init(void);

#endif							/* QLOG_DEFENSE_TRIGGERS_H */
