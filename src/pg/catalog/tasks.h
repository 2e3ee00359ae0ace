/*
 * tasks.h
 *		The tables qlog_stored_handlers and qlog_stored_schedules. A task is a handler or a schedule.
 *
 * No role writes these tables. A C function checks its caller, and then runs fixed SQL on them with the
 * rights of their owner, as PostgreSQL does for a foreign key. A trigger turns every other writer away.
 *
 * A row is local if its column `stamp` equals qlog_tasks_origin(). Any other row is a copy, which a dump, a
 * template or a subscription has brought, and must not run. A queue with a local row has the task flag (task_flag.h).
 *
 * Call these functions in a transaction, after qlog_enter, without an LWLock and not in parallel mode.
 */
#ifndef QLOG_CATALOG_TASKS_H
#define QLOG_CATALOG_TASKS_H

#include "postgres.h"

#include "catalog/pg_type_d.h"

#include "core/format/options.h"

#define QLOG_TASK_ARGS_MAX 20

/* In `types`, this stands for qlog_role. Such a Datum is an Oid, in an argument and in a result. */
#define QLOG_TASK_ROLE REGROLEOID

/* The value of qlog_role for a role that does not exist. */
#define QLOG_MISSING_ROLE ((Oid) PG_UINT32_MAX)

/*
 * A statement, in a static variable with designated initializers.
 *
 * $1 is always the origin of local rows, so `types` and the arguments
 * begin with $2. Only pg_catalog is on the search path: write "@qlog_stored_handlers" for an object of
 * qlog. The statement runs as a superuser, so it must not call a function that a user has chosen.
 */
typedef struct QlogTaskQuery
{
	const char *sql;
	Oid			types[QLOG_TASK_ARGS_MAX];
	bool		old_snapshot;	/* read at the active snapshot, and not the newest committed rows */

	/* private */
	struct _SPI_plan *plan;
	Oid			planned_table;
	NameData	planned_schema;
} QlogTaskQuery;

/* A result, in the caller's memory context and with no value left in the TOAST table. */
typedef struct QlogTaskRows
{
	uint64		count;			/* the rows returned, or else those changed */
	Datum	  **values;			/* [row][column], both from 0; NULL if the statement returns
								 * nothing */
	bool	  **nulls;
} QlogTaskRows;

/* Read and change the task flag in a copy of a queue's options. */
static inline bool
qlog_task_flag_is_set(const QcOptions *options)
{
	return options->value[QC_OPT_HAS_WORK] != 0;
}

static inline void
qlog_task_flag_put(QcOptions *options, bool flagged)
{
	options->value[QC_OPT_HAS_WORK] = flagged;
	options->set = (options->set & ~QC_OPTION_BIT(QC_OPT_HAS_WORK)) | (flagged ? QC_OPTION_BIT(QC_OPT_HAS_WORK) : 0);
}

/* Does this database have the tables? An extension at version 1.4 or older lacks them. */
extern bool qlog_tasks_exists(void);

/* Is this the name of one of the tables, or of qlog_dumped_work, which stands for them in dumps? */
extern bool qlog_tasks_is_table_name(const char *name);

/* Might the tables have a row? This is cheaper than any statement, and false if they are missing. */
extern bool qlog_tasks_may_have_rows(void);

/*
 * Run a statement, with or without an active snapshot. `nulls` may be NULL. Raises 55000 if the tables are missing.
 *
 * To write a row, call qlog_task_flag_keep (task_flag.h) for its queue first, before any lock on the row.
 */
extern QlogTaskRows qlog_tasks_query(QlogTaskQuery *query, const Datum *args, const bool *nulls);

/* After a change of handlers: at commit, the launcher loads them again, and running handlers read their rows again. */
extern void qlog_tasks_changed_handlers(void);

/* Is qlog_tasks_query at work? */
extern bool qlog_tasks_in_query(void);

/* The origin of this directory and this database. It is never 0, which restored rows have. */
extern int64 qlog_tasks_origin(void);

/*
 * Say why a row must not run, because it is a copy or has lost its owner, or return NULL. owner_name is
 * that column of a handler, which keeps a new role with a dropped one's OID from getting its code. It is NULL
 * for a schedule.
 */
extern const char *qlog_tasks_why_held(int64 origin, Oid owner, const char *owner_name);

#endif							/* QLOG_CATALOG_TASKS_H */
