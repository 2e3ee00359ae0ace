/*
 * records.h
 *		Events as they wait in memory: in the process that does the work, and then in the shared buffer.
 *
 * A record is one event of any number of jobs. It is a QlogRecord, its strings, and runs. A run is a QlogRecordRun, the
 * name of its partition, and a QlogRecordJob for each job. Each part begins at a multiple of 8 bytes. This form is never stored.
 *
 * Whoever records an event must not read a file or wait. So a record may lack the id of a job or the name of a
 * partition, and its reader then looks these up (pg/past/buffered.h).
 */
#ifndef QLOG_CAPTURE_RECORDS_H
#define QLOG_CAPTURE_RECORDS_H

#include "postgres.h"

#include "core/past/row.h"

#define QLOG_NO_PLACE		PG_UINT64_MAX	/* in the place of a position */
#define QLOG_NO_STRING		(-1)	/* in the place of a length */

/* The strings of a record, in their order. The last two are those of the session that acted, and only for traces. */
enum
{
	QLOG_RECORD_WORKER,
	QLOG_RECORD_GROUP,
	QLOG_RECORD_TEXT,
	QLOG_RECORD_APPLICATION,
	QLOG_RECORD_CLIENT,
	QLOG_RECORD_STRINGS
};

/* The head of a record. It has no padding, and two records describe the same event if they agree from `queue` up to their runs. */
typedef struct QlogRecord
{
	uint32		size;
	uint32		previous_size;	/* of the record before it in its process, or 0 */
	SubTransactionId subxact;
	uint32		njobs;
	int64		at;

	uint64		queue;			/* as in QcPastRow */
	uint64		log;
	uint64		lease;
	int64		popped_at;
	uint64		removed;
	uint32		trace_every;
	Oid			role;
	Oid			acting_role;
	uint32		pid;
	uint8		kind;
	uint8		cause;
	bool		is_listed;
	bool		has_contexts;	/* a QcTraceContext follows each job */
	int16		lengths[QLOG_RECORD_STRINGS];
	uint16		runs_at;		/* the offset of the first run */
} QlogRecord;

/* Jobs with one attempt, in consecutive positions of a partition. */
typedef struct QlogRecordRun
{
	uint64		partition;		/* or 0 */
	uint64		first;			/* or QLOG_NO_PLACE */
	uint32		attempt;
	uint16		njobs;
	int16		name_len;
} QlogRecordRun;

/* A job. An id of zeros is yet to be found. */
typedef struct QlogRecordJob
{
	uint8		id[QC_ID_SIZE];
	uint64		dedup;
} QlogRecordJob;

/* No dedup hash is even. This value marks a job whose event has been taken back. */
#define QLOG_RETRACTED 2

static inline Size
qlog_record_job_size(const QlogRecord *record)
{
	return sizeof(QlogRecordJob) + (record->has_contexts ? sizeof(QcTraceContext) : 0);
}

/* Return the bytes of a run before its first job. */
static inline Size
qlog_record_jobs_at(const QlogRecordRun *run)
{
	return sizeof(QlogRecordRun) + TYPEALIGN(8, Max(run->name_len, 0));
}

static inline Size
qlog_record_run_size(const QlogRecord *record, const QlogRecordRun *run)
{
	return qlog_record_jobs_at(run) + run->njobs * qlog_record_job_size(record);
}

/* Does the record tell of what happens to nearly every job, when all is well? */
static inline bool
qlog_record_is_everyday(const QlogRecord *record)
{
	if (!record->is_listed)
		return (QC_PAST_BIT(record->kind) & QC_PAST_REMOVALS) == 0;
	return (QC_PAST_BIT(record->kind) & QC_PAST_EVERYDAY) != 0;
}

/* Is the message with this id traced? */
static inline bool
qlog_trace_samples(uint32 every, const uint8 *id)
{
	return unlikely(every != 0) && qc_trace_key(id) % every == 0;
}

#endif							/* QLOG_CAPTURE_RECORDS_H */
