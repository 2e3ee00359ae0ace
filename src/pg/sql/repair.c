/*
 * repair.c
 *		qlog_repair: restoring or giving up the unreadable messages of a queue.
 *
 * First the records that the WAL still has are written back, and the log gets files for its next
 * records if those are gone. If damage remains:
 *
 * 1. The queue is put out of service, so that it cannot change, and its log is verified.
 *
 * 2. The lost messages are logged, so that every replay agrees that they are gone.
 *
 * 3. A checkpoint and the snapshots pass that entry, so that no start reads the damaged places.
 *
 * 4. The damaged bytes are saved aside and replaced with padding, so that later records can be
 * reached. An active file that was cut short is padded up to its tail, where a start expects it to go on.
 *
 * 5. The end of the repair is logged, which puts the queue back into service.
 *
 * After a crash in any step, another call carries on. A rollback undoes nothing. Without a queue,
 * the function salvages a refused start (repair_start.h).
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "pg/base/args.h"
#include "pg/base/pause.h"
#include "pg/base/report.h"
#include "pg/base/row.h"
#include "pg/base/stop.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/lookup.h"
#include "pg/log/append.h"
#include "pg/log/flush.h"
#include "pg/log/heartbeat.h"
#include "pg/damage/damage.h"
#include "pg/damage/from_wal.h"
#include "pg/damage/verify.h"
#include "pg/log/room.h"
#include "pg/shared/gate.h"
#include "pg/files/open_files.h"
#include "pg/shared/snapshot.h"
#include "pg/sql/repair_start.h"

#include "core/apply/repair.h"
#include "core/checkpoint/rouse.h"
#include "core/delivery/finish.h"

#define ITEMS_MAX	512			/* lost ranges of one entry */
#define LOW_WATER_MS	100		/* between checks of the low-water mark */

PG_FUNCTION_INFO_V1(qlog_repair);

enum
{
	ARG_QUEUE,
	ARG_DRY_RUN
};

/* One call of qlog_repair for a queue. */
typedef struct Repair
{
	ReturnSetInfo *result;
	QlogName	name;
	QlogQueue	queue;
	bool		dry_run;
	QlogVerify	verify;
	uint64		seq;			/* newest entry that was logged */
} Repair;

/* ---- result rows ---- */

/* Emit a row for a damaged place in a file, with the action taken or proposed. */
static void
repair_put_place(const Repair *repair, const QcFinding *finding, const char *action)
{
	Datum		values[8];
	bool		nulls[8] = {false, false, false, false, true, true, true, false};
	char		path[QC_PATH_MAX];

	qc_path_file(path, qlog_files()->layout, finding->log, finding->file, "qlog");
	values[0] = qlog_text_datum(repair->name.text, repair->name.len);
	values[1] = CStringGetTextDatum(path);
	values[2] = Int64GetDatum((int64) finding->position);
	values[3] = Int64GetDatum((int64) finding->bytes);
	nulls[3] = finding->bytes == 0;
	values[7] = CStringGetTextDatum(psprintf("%s: %s", finding->text, action));
	tuplestore_putvalues(repair->result->setResult, repair->result->setDesc, values, nulls);
}

/* Is the message no loss, because every group has finished it and its queue keeps no such messages? */
static bool
repair_is_finished(uint64 id, uint64 position)
{
	QcPartition *partition;
	QcHolders	found = {.unfinished = true};

	qlog_lock_state();
	(void) qc_rouse_id(qlog_state, id, NULL);
	partition = qc_resident_by_id(qlog_state, id);
	if (partition != NULL && partition->side == QC_SIDE_NONE &&
		QC_AT(qlog_state, QcQueue, partition->queue)->options.value[QC_OPT_CONSUMED_RETENTION] == 0)
		qc_finish_holders(qlog_state, partition, position, &found);
	qlog_unlock_state();
	return !found.unfinished && !found.unsettled;
}

/* Emit a row for messages that cannot be read. Finished ones are not counted. */
static void
repair_put_unreadable(const Repair *repair, const QlogMissing *run, bool is_finished)
{
	Datum		values[8];
	bool		nulls[8] = {false, true, true, true, false, false, is_finished, false};
	char		name[QLOG_NAME_MAX];
	uint16		len = qlog_verify_partition(run->partition, name);
	const char *action = repair->dry_run ? "messages cannot be read: would be given up" : "messages could not be read: given up";

	values[0] = qlog_text_datum(repair->name.text, repair->name.len);
	values[4] = qlog_text_datum(name, len);
	values[5] = Int64GetDatum((int64) run->first);
	values[6] = Int64GetDatum((int64) (run->end - run->first));
	values[7] = CStringGetTextDatum(is_finished ? psprintf(UINT64_FORMAT " finished messages cannot be read: no loss", run->end - run->first) : action);
	tuplestore_putvalues(repair->result->setResult, repair->result->setDesc, values, nulls);
}

/* Emit the rows of all messages that cannot be read. The state must still have them. */
static void
repair_put_missing(const Repair *repair)
{
	for (uint32 i = 0; i < repair->verify.nmissing; i++)
	{
		const QlogMissing *missing = &repair->verify.missing[i];
		QlogMissing run = *missing;

		for (; run.first < missing->end; run.first = run.end)
		{
			bool		is_finished = repair_is_finished(run.partition, run.first);

			run.end = run.first + 1;
			while (run.end < missing->end && repair_is_finished(run.partition, run.end) == is_finished)
				run.end++;
			repair_put_unreadable(repair, &run, is_finished);
			CHECK_FOR_INTERRUPTS();
		}
	}
}

/* Emit a row about the whole queue. */
static void
repair_put_note(const Repair *repair, const char *text)
{
	Datum		values[8];
	bool		nulls[8] = {false, true, true, true, true, true, true, false};

	values[0] = qlog_text_datum(repair->name.text, repair->name.len);
	values[7] = CStringGetTextDatum(text);
	tuplestore_putvalues(repair->result->setResult, repair->result->setDesc, values, nulls);
}

/* ---- the steps ---- */

static bool
repair_queue_is_damaged(uint64 id)
{
	const QcQueue *queue;
	bool		damaged;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	damaged = queue != NULL && queue->damaged;
	qlog_unlock_state();
	return damaged;
}

/*
 * Step 1: put the queue out of service, citing the first finding or the log's end. Takes the state
 * lock.
 */
static void
repair_stop_queue(const Repair *repair)
{
	const QlogVerify *verify = &repair->verify;
	QcQueue    *queue;

	qlog_lock_state();
	queue = qc_queue_by_id(qlog_state, repair->queue.id);
	if (queue != NULL)
		(void) qc_queue_damage(qlog_state, queue, verify->nfindings > 0 ? verify->findings[0].file : verify->file,
							   verify->nfindings > 0 ? verify->findings[0].position : verify->tail);
	qlog_unlock_state();
}

static void
repair_verify_queue(Repair *repair)
{
	qlog_verify_count(&repair->verify, repair->queue.log);
	qlog_verify_log(&repair->verify, repair->queue.log);
	qlog_verify_queue(&repair->verify, repair->queue.id);
}

/* Count a hole's records as read, so that a dry run announces only what the repair would lose. */
static void
repair_assume_refilled(QlogVerify *verify, const QcFilling *filling)
{
	QcRecord	record;

	for (uint32_t at = 0; qc_filling_next(filling, &at, &record);)
		if (!qlog_verify_record(verify, record.partition, record.first, record.count))
			ereport(ERROR,
					(errcode(ERRCODE_OUT_OF_MEMORY),
					 errmsg("out of memory")));
}

/* Drop the finding of a hole that is refilled, and emit a row for the hole instead. */
static void
repair_put_hole(Repair *repair, const QcHolePart *hole)
{
	QlogVerify *verify = &repair->verify;
	QcFinding	place = {.log = hole->log, .file = hole->file, .position = hole->position, .bytes = hole->end - hole->position,
		.text = "records are missing"};
	uint32		kept = 0;

	for (uint32 i = 0; i < verify->nfindings; i++)
	{
		const QcFinding *finding = &verify->findings[i];

		if (finding->file == hole->file && finding->position >= hole->position && finding->position < hole->end)
			strlcpy(place.text, finding->text, sizeof(place.text));
		else
			verify->findings[kept++] = *finding;
	}
	verify->nfindings = kept;
	repair_put_place(repair, &place, repair->dry_run ? "would be restored from the WAL" : "restored from the WAL, bytes kept beside");
}

/* Write back the records that the WAL still has, and find out what is damaged afterwards. Returns true if it had any. */
static bool
repair_from_wal(Repair *repair)
{
	QlogVerify *verify = &repair->verify;
	QcRefill   *refill = qlog_from_wal_find(verify);
	bool		has_any = false;

	for (uint32 i = 0; i < refill->nparts; i++)
	{
		const QcHolePart *part = &refill->parts[i];

		if (!part->is_due)
			continue;
		has_any = true;
		if (!repair->dry_run)
			qlog_from_wal_write(refill, part);
		repair_assume_refilled(verify, &part->filling);
		repair_put_hole(repair, part);
	}
	if (!has_any)
		return false;
	qc_intervals_sort(&verify->cover);
	qlog_verify_queue(verify, repair->queue.id);
	if (!repair->dry_run)
		qlog_damage_forget(repair->queue.log, QLOG_DAMAGE_ALL);
	return true;
}

/* Step 2: log n ranges of messages as lost, in one entry that the caller flushes. */
static void
repair_log_lost(Repair *repair, const QlogMissing *missing, uint32 n)
{
	QcLost		lost = {.queue = repair->queue.id};
	size_t		size = QC_EFFECT_HEAD_SIZE + 64 + n * qc_effect_item_size(QC_EFFECT_LOST);
	uint8	   *buffer = palloc(QC_SMALL_BUFFER(size));
	QcSmallPlan small;
	QcWriter	w;

	Assert(n > 0 && n <= ITEMS_MAX);
	qc_plan_small(&small, buffer, size);
	qc_plan_small_uses(&small, &missing[0].partition, n, sizeof(missing[0]));
	small.plan.needs.npending = n;
	w = qc_plan_small_writer(&small);
	qc_effect_put(&w, QC_EFFECT_LOST, &lost, n);
	for (uint32 i = 0; i < n; i++)
	{
		QcLostItem	item = {missing[i].partition, missing[i].first,
			(uint32_t) (missing[i].end - missing[i].first), 0};

		qc_effect_put_item(&w, QC_EFFECT_LOST, &item);
	}
	qc_plan_small_done(&small, &w, 1);
	repair->seq = qlog_append(&small.plan);
	pfree(buffer);
}

/* Step 3: request checkpoints and snapshots until the low-water mark reaches seq. */
static void
repair_await_low_water(uint64 seq)
{
	while (qlog_low_water() < seq)
	{
		(void) qlog_checkpoint_now(true);
		qlog_snapshot_wish();
		if (qlog_low_water() < seq)
			qlog_pause(LOW_WATER_MS, QLOG_PAUSE_INTERRUPTIBLE, QLOG_WAIT_EVENT("QlogCheckpoint"));
		CHECK_FOR_INTERRUPTS();
	}
}

/* A finding that is looked for once more. */
typedef struct Recheck
{
	QcFinding	finding;
	bool		found;
} Recheck;

static bool
repair_match_finding(void *context, const QcFinding *finding)
{
	Recheck    *recheck = context;

	recheck->found |= finding->position == recheck->finding.position &&
		finding->bytes == recheck->finding.bytes;
	return true;
}

static bool
repair_take_mendable(void *context, const QcFinding *finding)
{
	Recheck    *recheck = context;

	if (!recheck->found && qc_verify_mendable(finding))
		*recheck = (Recheck) {*finding, true};
	return true;
}

/* Return where the written part of a file ended when it was verified, or 0 if the file was closed. */
static uint64
repair_end_of(const Repair *repair, uint64 file)
{
	return file == repair->verify.file ? repair->verify.tail : 0;
}

/* Verify the file of a finding again, and return whether `visit` has found what it looks for. */
static bool
repair_recheck(const Repair *repair, Recheck *recheck, bool (*visit) (void *context, const QcFinding *finding))
{
	QcVerify	verify = {.files = qlog_files(), .log = recheck->finding.log, .file = recheck->finding.file,
		.end = repair_end_of(repair, recheck->finding.file), .deep = true, .context = recheck, .finding = visit};
	QcError		err;

	return qc_verify_file(&verify, &err) == QC_OK && recheck->found;
}

/*
 * Is the damage still as it was found? Other processes leave the files of a damaged queue alone,
 * but may finish work that they began earlier.
 */
static bool
repair_damage_persists(const Repair *repair, const QcFinding *finding)
{
	return repair_recheck(repair, &(Recheck) {.finding = *finding}, repair_match_finding);
}

/*
 * Step 4: mend one place if possible, and emit its row. The file's index and hashes are then out
 * of date and are removed.
 */
static void
repair_mend_place(const Repair *repair, const QcFinding *finding)
{
	char		path[QC_PATH_MAX];
	QcError		err;
	QcStatus	status = QC_INVALID;

	qc_error_clear(&err);
	if (qc_verify_mendable(finding) && repair_damage_persists(repair, finding))
		status = qc_verify_mend(qlog_files(), finding, repair_end_of(repair, finding->file), repair->verify.seq, qlog_now(), &err);
	if (status != QC_OK && status != QC_INVALID)
		qlog_report(ERROR, &err, "could not repair a log file");
	repair_put_place(repair, finding, status == QC_OK ? "bytes kept beside, place mended" : "left as it is");
	if (status != QC_OK)
		return;
	qc_path_file(path, qlog_files()->layout, finding->log, finding->file, "qidx");
	(void) qlog_files()->io->unlink(qlog_files()->io->context, path);
	qc_path_file(path, qlog_files()->layout, finding->log, finding->file, "qhsh");
	(void) qlog_files()->io->unlink(qlog_files()->io->context, path);
	qc_files_forget(qlog_files(), finding->log, finding->file);
}

/* Step 4 for all places. A file's header, or its last record, may have hidden more of the same damage. */
static void
repair_mend_places(const Repair *repair)
{
	const QlogVerify *verify = &repair->verify;

	for (uint32 i = 0; i < verify->nfindings; i++)
	{
		Recheck		rest = {.finding = verify->findings[i]};
		bool		ends_file = i + 1 == verify->nfindings || verify->findings[i + 1].file != rest.finding.file;

		repair_mend_place(repair, &verify->findings[i]);
		if (ends_file && repair_recheck(repair, &rest, repair_take_mendable))
			repair_mend_place(repair, &rest.finding);
	}
}

/* Step 5: log and flush the entry that puts the queue back into service. */
static void
repair_log_end(Repair *repair)
{
	QcRepair	effect = {.queue = repair->queue.id};
	uint64		seq;
	QcError		err;

	qc_error_clear(&err);
	if (qlog_try_log_effect(QC_EFFECT_REPAIR, &effect, NULL, &seq, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not log queue work");
	qlog_append_flush(seq);
}

/* Run the five steps described at the top. The caller holds the queue's heavyweight lock. */
static void
repair_run_steps(Repair *repair)
{
	const QlogVerify *verify = &repair->verify;

	Assert(!repair->dry_run);
	qlog_heartbeat_await(&repair->queue.options, true);

	/* Verify again once the queue can no longer change. */
	repair_stop_queue(repair);
	repair_verify_queue(repair);
	repair_put_missing(repair);
	QLOG_STOP("repair-after-verify");
	for (uint32 i = 0; i < verify->nmissing; i += ITEMS_MAX)
		repair_log_lost(repair, verify->missing + i, Min(ITEMS_MAX, verify->nmissing - i));
	if (repair->seq != 0)
		qlog_append_flush(repair->seq);
	QLOG_STOP("repair-after-lost");

	/*
	 * No entry says that a log has left its file, so even a checkpoint at the newest seq may be
	 * too old.
	 */
	(void) qlog_checkpoint_now(false);
	repair_await_low_water(qlog_newest_seq());
	QLOG_STOP("repair-after-floor");
	repair_mend_places(repair);
	QLOG_STOP("repair-after-mend");
	repair_log_end(repair);
	qlog_damage_forget(repair->queue.log, QLOG_DAMAGE_ALL);
}

/*
 * Verify a queue and repair it, or only report if dry_run is true or NULL. Returns a row for each
 * damaged place and each lost range. A NULL queue is accepted only while a start is refused.
 */
Datum
qlog_repair(PG_FUNCTION_ARGS)
{
	Repair		repair = {.result = (ReturnSetInfo *) fcinfo->resultinfo};
	bool		damaged;
	bool		is_refilled;
	bool		has_left_file;

	qlog_admin_check(fcinfo, QLOG_SUPERUSERS);
	repair.dry_run = PG_ARGISNULL(ARG_DRY_RUN) || PG_GETARG_BOOL(ARG_DRY_RUN);
	if (PG_ARGISNULL(ARG_QUEUE) && qlog_shared != NULL && qlog_gate_start_fails())
	{
		PreventCommandIfReadOnly("qlog_repair()");
		InitMaterializedSRF(fcinfo, 0);
		qlog_repair_start(repair.result, repair.dry_run);
		return (Datum) 0;
	}
	qlog_enter("qlog_repair()");
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	repair.name = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));
	qlog_queue_require(repair.name, &repair.queue);
	InitMaterializedSRF(fcinfo, 0);
	if (repair.queue.own)
		return (Datum) 0;
	qlog_queue_lock(&repair.queue, repair.name);
	qlog_verify_begin(&repair.verify, true, "repair");
	damaged = repair_queue_is_damaged(repair.queue.id);
	repair_verify_queue(&repair);
	is_refilled = (repair.verify.nfindings > 0 || repair.verify.nmissing > 0) && repair_from_wal(&repair);
	has_left_file = !repair.dry_run && qlog_log_restore_room(repair.queue.log);

	/*
	 * The checkpoint and its snapshots still expect a file that the log has left, even if no
	 * message was in it.
	 */
	if (!repair.dry_run && (damaged || has_left_file || repair.verify.nfindings > 0 || repair.verify.nmissing > 0))
		repair_run_steps(&repair);
	else
	{
		repair_put_missing(&repair);
		for (uint32 i = 0; i < repair.verify.nfindings; i++)
		{
			const QcFinding *finding = &repair.verify.findings[i];

			repair_put_place(&repair, finding, qc_verify_mendable(finding) ?
							 "bytes would be kept beside, the place mended" : "would be left as it is");
		}
	}
	if (damaged && repair.verify.nfindings > 0)
		repair_put_note(&repair, "the number of messages is a lower bound: the start could not read which messages the damaged bytes held");
	else if (damaged && repair.verify.nmissing == 0 && !is_refilled)
		repair_put_note(&repair, repair.dry_run ? "nothing is damaged any more: would be in service again" :
						"nothing is damaged any more: in service again");
	qlog_verify_end(&repair.verify);
	return (Datum) 0;
}
