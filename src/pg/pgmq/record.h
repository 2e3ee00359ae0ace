/*
 * record.h
 *		A message as a row of pgmq.message_record, and scans that return such rows.
 *
 * A message that is NULL is stored as a binary one without bytes. Other binary messages, and JSON that
 * jsonb cannot hold, appear as a JSON string, so that they never hold up a queue.
 */
#ifndef QLOG_PGMQ_RECORD_H
#define QLOG_PGMQ_RECORD_H

#include "pg/pgmq/queue.h"
#include "pg/scan/backlog.h"

#include "core/format/number.h"

/* The columns of the type, and of a queue's table. */
typedef enum PgmqColumn
{
	PGMQ_MSG_ID,
	PGMQ_READ_CT,
	PGMQ_ENQUEUED_AT,
	PGMQ_LAST_READ_AT,
	PGMQ_VT,
	PGMQ_MESSAGE,
	PGMQ_HEADERS,
	PGMQ_COLUMNS
} PgmqColumn;

/* The further columns of a dump, for what a message of queue_push has beyond these (src/pgmq/dump.sql). */
typedef enum PgmqExtra
{
	PGMQ_MESSAGE_ID,
	PGMQ_PUSHED_AT,
	PGMQ_PARTITION,
	PGMQ_DEDUP_ID,
	PGMQ_EXPIRES_AT,
	PGMQ_MESSAGE_BYTES,
	PGMQ_MESSAGE_TEXT,
	PGMQ_HEADERS_TEXT
} PgmqExtra;

/* A row, whose values are in the current memory context. */
typedef struct PgmqRecord
{
	Datum		values[PGMQ_COLUMNS];
	bool		nulls[PGMQ_COLUMNS];
} PgmqRecord;

/* What the state knows about a message. Times are microseconds since the Unix epoch. */
typedef struct PgmqStanding
{
	int32		reads;
	int64		read_at;		/* 0 = not known */
	int64		visible_at;		/* PG_INT64_MAX = never */
} PgmqStanding;

/* Fill in a row. Its message and headers are NULL unless `content` is set. */
extern void qlog_pgmq_record(const QcMessage *message, PgmqStanding standing, bool content, PgmqRecord *record);
extern PgmqStanding qlog_pgmq_standing(const QlogBacklogRow *row);

/* Return the column "message" alone. */
extern NullableDatum qlog_pgmq_payload(const QcMessage *message);

/* Convert a visibility time to the clock of PgmqStanding. The result is at least 1. */
extern int64 qlog_pgmq_due(TimestampTz at);

/* Return the time that argument n gives, in seconds from now or as a timestamptz. Raises 23502 for NULL. */
extern TimestampTz qlog_pgmq_time(FunctionCallInfo fcinfo, int n, Oid type);
extern _Noreturn void qlog_pgmq_refuse_null_vt(void);

/* The ids that a call names: positive, ascending and distinct. */
typedef struct PgmqIds
{
	uint64	   *numbers;
	uint32		n;
} PgmqIds;

/* Read them from a bigint or an array of these. NULLs name nothing. */
extern PgmqIds qlog_pgmq_ids(NullableDatum value, bool array);

#define PGMQ_STATES (QLOG_ALL_STATES & ~QLOG_STATE_BIT(QLOG_STATE_DEAD))
#define PGMQ_COMMITTED (PGMQ_STATES & ~QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED))
#define PGMQ_SURVIVE_PURGE (QLOG_STATE_BIT(QLOG_STATE_LEASED) | QLOG_STATE_BIT(QLOG_STATE_DELAYED) | QLOG_STATE_BIT(QLOG_STATE_UNCOMMITTED))

/* Make a filter for the default group's messages in these states, without those that the transaction has purged. */
extern QlogBacklogFilter *qlog_pgmq_filter(const PgmqQueue *queue, QlogHorizon horizon, uint32 states);

/* Begin a scan with such a filter. Returns NULL if the queue is gone. */
extern QlogBacklog *qlog_pgmq_scan_filtered(const PgmqQueue *queue, const QlogBacklogFilter *filter);

/* Both in one. `snapshot` and `ids` may be NULL. */
extern QlogBacklog *qlog_pgmq_scan(const PgmqQueue *queue, QlogHorizon horizon, QlogMvcc *snapshot, uint32 states, const PgmqIds *ids);

/* The same for the rows of the table that can be on a page, or for all if that is NULL. */
extern QlogBacklog *qlog_pgmq_scan_page(const PgmqQueue *queue, QlogHorizon horizon, QlogMvcc *snapshot, QlogPage *page);

#endif							/* QLOG_PGMQ_RECORD_H */
