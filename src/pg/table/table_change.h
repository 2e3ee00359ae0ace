/*
 * table_change.h
 *		DELETE, UPDATE and SELECT FOR UPDATE on qlog_messages and on pgmq's tables.
 *
 * As on a table, a row is locked only once it has passed all joins and conditions. The scan puts a number into
 * its ctid, which leads back to what the scan saw. If the message has changed since, the statement's conditions
 * are checked again on the new row, by PostgreSQL's EvalPlanQual. That ctid means nothing outside its statement,
 * so the planner refuses to show it.
 */
#ifndef QLOG_TABLE_TABLE_CHANGE_H
#define QLOG_TABLE_TABLE_CHANGE_H

#include "postgres.h"

#include "foreign/fdwapi.h"

#include "pg/scan/backlog.h"

/* What differs between the two tables. */
typedef struct QlogTableKind
{
	uint32		states;			/* of its rows */
	const char *time_column;	/* the one that an UPDATE may change */
	const char *state_column;	/* the one that it may set to 'dead' instead, or NULL */
	bool		one_group;		/* it hides other groups, so it changes a delayed or uncommitted
								 * message for all */

	/* Raise 42501 unless the current role may change messages of the queue. May be NULL. */
	void		(*check) (const QlogQueue *queue, QlogName name);

	/* Convert a new value of the time column, or refuse it. */
	int64		(*due) (NullableDatum time);

	/* Store all columns of a row in an empty slot. */
	void		(*store) (Relation table, const QlogListed *queue, const QlogBacklogRow *row, TupleTableSlot *slot);
} QlogTableKind;

/* The rows that one scan has returned to be locked. */
typedef struct QlogTargets QlogTargets;

/* At the start of a scan. Returns NULL unless the statement locks or changes its rows. */
extern QlogTargets *qlog_targets_begin(ForeignScanState *node, const QlogTableKind *kind, QlogHorizon horizon);

/* Give a ctid to the row that has just been stored in the slot. */
extern void qlog_targets_add(QlogTargets *targets, const QlogBacklogRow *row, TupleTableSlot *slot);

/* Set the callbacks. A wrapper with its own BeginForeignModify must call the function below for a DELETE or UPDATE. */
extern void qlog_table_change_routines(FdwRoutine *routine);
extern void qlog_table_begin_change(ModifyTableState *modify, ResultRelInfo *result, List *private, int subplan, int flags);

#endif							/* QLOG_TABLE_TABLE_CHANGE_H */
