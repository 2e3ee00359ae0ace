/*
 * tables.h
 *		Reading and writing the tables of qlog_jobs without a query.
 *
 * Nothing here checks a privilege. A write maintains all indexes, checks the constraints, is logged for replication,
 * and fires the row triggers as the table's owner. The locks on the tables last until the transaction ends.
 */
#ifndef QLOG_JOBS_TABLES_H
#define QLOG_JOBS_TABLES_H

#include "postgres.h"

#include "pg/base/row.h"

/* The tables of src/jobs, and below them their columns. */
typedef enum QlogJobsTable
{
	QLOG_KNOWN_QUEUES,
	QLOG_RESTORED_QUEUES,
	QLOG_STEPS,
	QLOG_OUTCOMES,
	QLOG_FLOWS,
	QLOG_MEMBERS,
	QLOG_NOTES
} QlogJobsTable;

enum
{
	KNOWN_ID, KNOWN_NAME, KNOWN_HOME, KNOWN_CREATED_AT, KNOWN_QLOG_ID = 6, KNOWN_IS_COPY
};

enum
{
	STEP_MESSAGE_ID, STEP_RECORDED_AT, STEP_DEADLINE, STEP_QUEUE_ID, STEP_NUMBER, STEP_TOTAL_BYTES, STEP_GROUP, STEP_KIND,
	STEP_NAME, STEP_STATE, STEP_RESULT, STEP_FINGERPRINT, STEP_FIRST_ID, STEP_ATTEMPT, STEP_STEPS_BEFORE, STEP_ENDED_AT = 20
};

enum
{
	FLOW_ID, FLOW_QUEUE_ID, FLOW_STATE = 6, FLOW_STOPPED_BY = 15
};

enum
{
	MEMBER_FLOW_ID, MEMBER_MESSAGE_ID, MEMBER_QUEUE_ID, MEMBER_GROUP, MEMBER_DEDUP_KEY, MEMBER_STATE, MEMBER_RESULT
};

/* The indexes, named after their keys. */
typedef enum QlogJobsIndex
{
	QLOG_KNOWN_BY_ID,			/* qlog_id */
	QLOG_KNOWN_BY_OWN_ID,		/* queue_id */
	QLOG_KNOWN_BY_NAME,
	QLOG_RESTORED_BY_NAME,
	QLOG_STEPS_BY_NAME,			/* message_id, consumer_group, kind, name */
	QLOG_STEPS_BY_NUMBER,		/* message_id, consumer_group, kind */
	QLOG_FLOWS_BY_ID,
	QLOG_MEMBERS_BY_MESSAGE,
	QLOG_NOTES_BY_SUBJECT		/* xact, subject, kind */
} QlogJobsIndex;

/* A copy of a row. */
typedef struct QlogJobsRow
{
	ItemPointerData address;
	Datum		values[QLOG_ROW_COLUMNS];
	bool		nulls[QLOG_ROW_COLUMNS];
} QlogJobsRow;

/* A table that is open for writing. */
typedef struct QlogJobsWriter QlogJobsWriter;

/*
 * Return up to `most` QlogJobsRow whose first keys have these values, the last one first. This takes a new snapshot at
 * any isolation level, because a pop can return a message that is newer than its transaction's snapshot.
 */
extern List *qlog_jobs_find(QlogJobsIndex which, const Datum *keys, int nkeys, int most);

/* Does a column of type text have this value? */
extern bool qlog_jobs_column_is(const QlogJobsRow *row, int column, const char *value);

/* Begin and end a series of writes. Columns that an inserted row lacks are NULL. */
extern QlogJobsWriter *qlog_jobs_write_begin(QlogJobsTable which);
extern void qlog_jobs_insert(QlogJobsWriter *writer, const QlogRow *row);
extern void qlog_jobs_write_end(QlogJobsWriter *writer);

/* Lock a row, and make *row its newest version. Returns false if it is gone. */
extern bool qlog_jobs_lock_row(QlogJobsWriter *writer, QlogJobsRow *row);

/* Store the values of the row that was locked last. */
extern void qlog_jobs_update(QlogJobsWriter *writer, const QlogJobsRow *row);

/* Call a function in the schema _qlog_jobs, also one that the current role may not call. */
extern NullableDatum qlog_jobs_call(char *name, int nargs, const Oid *types, const NullableDatum *args);

/* Return the ids under which the tables know a queue of qlog. NIL if there is none yet, or if one has come with a copy. */
extern List *qlog_jobs_local_ids(uint64 queue);

/* Is nothing of this queue's name left from a restore, a clone or a subscription? */
extern bool qlog_jobs_is_original(uint64 queue);

#endif							/* QLOG_JOBS_TABLES_H */
