/*
 * buffered.c
 *		Completing the records of the buffer with what their makers could not look up (buffered.h).
 */
#include "pg/past/buffered.h"

#include "miscadmin.h"

#include "pg/base/compat.h"
#include "pg/group/dead_walk.h"
#include "pg/shared/shmem.h"

/* The walk through one record. */
typedef struct RecordWalk
{
	QlogBufferedReader *reader;
	const QlogRecord *record;
	QcPastRow	row;
	QcPastTrace trace;			/* what its traced rows have in common */
	bool		shows_places;
} RecordWalk;

static void
buffered_begin_record(RecordWalk *walk, const QlogRecord *record)
{
	const uint8 *at = (const uint8 *) (record + 1);
	QcStr		strings[QLOG_RECORD_STRINGS];

	for (int i = 0; i < QLOG_RECORD_STRINGS; i++)
	{
		strings[i] = record->lengths[i] == QLOG_NO_STRING ? (QcStr) {0} : (QcStr) {at, (uint16) record->lengths[i]};
		at += strings[i].len;
	}
	walk->record = record;
	walk->row = (QcPastRow)
	{
		.kind = record->kind, .cause = record->cause, .role = record->role, .queue = record->queue, .at = record->at,
		.popped_at = record->popped_at, .removed = record->removed,
		.worker = strings[QLOG_RECORD_WORKER], .group = strings[QLOG_RECORD_GROUP], .text = strings[QLOG_RECORD_TEXT]
	};
	walk->row.flags = (record->is_listed ? QC_PAST_LISTED : 0) | (walk->row.text.len > 0 ? QC_PAST_HAD_TEXT : 0);
	if (record->trace_every == 0)
		return;

	/* The lease of a late answer has had no delivery, so the traces do not name it. */
	walk->trace = (QcPastTrace)
	{
		.lease = record->popped_at == 0 ? 0 : record->lease, .role = record->acting_role, .pid = record->pid,
		.application = strings[QLOG_RECORD_APPLICATION], .client = strings[QLOG_RECORD_CLIENT]
	};
	walk->shows_places = walk->trace.lease != 0 || record->cause != 0;
}

/* Read the message in a place. It may be finished by now, but its file stays for a while. */
static bool
buffered_fetch(const QlogRecord *record, uint64 partition_id, uint64 position, QcMessage *message)
{
	static QcRef hint;
	QlogLocation loc = {.partition = partition_id, .position = position,.location.log = record->log};
	QcPartition *partition;
	int64		created_at;
	QcError		err;

	if (position == QLOG_NO_PLACE)
		return false;
	CHECK_FOR_INTERRUPTS();
	qlog_lock_state_shared();
	if ((partition = qc_resident_by_id(qlog_state, partition_id)) != NULL)
		qlog_locate(partition, position, 0, &hint, &loc);
	qlog_unlock_state();
	return qlog_fetch_try(&loc, message, &created_at, &err) == QC_OK;
}

static void
buffered_note_lost(QlogBufferedReader *reader, const QcPastRow *row)
{
	QcPastGap  *gap = &reader->lost;

	if (reader->nlost++ == 0)
		*gap = (QcPastGap) {QC_GAP_DROPPED, 0, row->at, row->at};
	*gap = (QcPastGap) {QC_GAP_DROPPED, gap->queues | qc_past_queue_bit(row->queue), Min(gap->since, row->at), Max(gap->until, row->at)};
}

/* A traced row has parts of its own, so it is an event by itself. `message` is NULL unless it has been read. */
static void
buffered_visit_traced(RecordWalk *walk, const QlogRecordRun *run, uint64 position, const QlogRecordJob *job, const QcMessage *message)
{
	QcPastRow	row = walk->row;
	QcMessage	read;

	row.flags |= QC_PAST_TRACED;
	row.continues = walk->row.continues = false;
	row.trace = walk->trace;
	row.trace.position = walk->shows_places && position != QLOG_NO_PLACE ? position + 1 : 0;
	if (walk->record->has_contexts)
		row.trace.context = *(const QcTraceContext *) (job + 1);
	else if (message != NULL || buffered_fetch(walk->record, run->partition, position, &read))
	{
		message = message != NULL ? message : &read;
		row.trace.context = qc_trace_context(message->headers, message->headers_len);
	}
	walk->reader->visit(walk->reader->context, &row);
}

static void
buffered_visit_job(RecordWalk *walk, const QlogRecordRun *run, uint64 position, const QlogRecordJob *job)
{
	QcPastRow  *row = &walk->row;
	bool		is_removal = (QC_PAST_BIT(row->kind) & QC_PAST_REMOVALS) != 0;
	bool		lacks_id = qc_load_u64(job->id) == 0 && qc_past_id_tail(job->id) == 0 && !is_removal;
	QcMessage	message;

	if (lacks_id && !buffered_fetch(walk->record, run->partition, position, &message))
	{
		buffered_note_lost(walk->reader, row);
		return;
	}
	memcpy(row->id, lacks_id ? message.id : job->id, QC_ID_SIZE);
	row->dedup = lacks_id ? qc_past_dedup(&message) : job->dedup;
	row->attempt = lacks_id ? (uint32) qc_message_attempts(&message, run->attempt) : run->attempt;
	if (qlog_trace_samples(walk->record->trace_every, row->id))
		buffered_visit_traced(walk, run, position, job, lacks_id ? &message : NULL);
	else if (walk->record->is_listed || is_removal)
	{
		walk->reader->visit(walk->reader->context, row);
		row->continues = true;
	}
}

static void
buffered_visit_run(RecordWalk *walk, const QlogRecordRun *run)
{
	const uint8 *at = (const uint8 *) run + qlog_record_jobs_at(run);
	Size		job_size = qlog_record_job_size(walk->record);
	text	   *name = NULL;

	walk->row.partition = run->name_len == QLOG_NO_STRING ? (QcStr) {0} : (QcStr) {(const uint8 *) (run + 1), (uint16) run->name_len};
	if (run->name_len == QLOG_NO_STRING && run->partition != 0)
	{
		bool		is_gone;

		name = (text *) DatumGetPointer(qlog_dead_partition_datum(run->partition, &is_gone));
		if (!is_gone)
			walk->row.partition = (QcStr) {(const uint8 *) VARDATA(name), (uint16) (VARSIZE(name) - VARHDRSZ)};
	}
	for (uint32 i = 0; i < run->njobs; i++, at += job_size)
	{
		const QlogRecordJob *job = (const QlogRecordJob *) at;

		if (job->dedup != QLOG_RETRACTED)
			buffered_visit_job(walk, run, run->first == QLOG_NO_PLACE ? QLOG_NO_PLACE : run->first + i, job);
	}
	if (name != NULL)
		pfree(name);
}

void
qlog_buffered_read(QlogBufferedReader *reader, const uint8 *records, Size len)
{
	RecordWalk	walk = {.reader = reader};

	for (Size at = 0; at < len; at += ((const QlogRecord *) (records + at))->size)
	{
		const QlogRecord *record = (const QlogRecord *) (records + at);

		if (!reader->wants(reader->context, record))
			continue;
		buffered_begin_record(&walk, record);
		for (Size run_at = record->runs_at; run_at < record->size;)
		{
			const QlogRecordRun *run = (const QlogRecordRun *) (records + at + run_at);

			buffered_visit_run(&walk, run);
			run_at += qlog_record_run_size(record, run);
		}
	}
}
