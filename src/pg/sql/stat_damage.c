/*
 * stat_damage.c
 *		The views qlog_damage and qlog_stat_progress_verify.
 *
 * Both show shared memory that pg/damage maintains. Rows are built from private copies, with no
 * lock held.
 */
#include "postgres.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "pg/base/row.h"
#include "pg/catalog/admin.h"
#include "pg/catalog/list.h"
#include "pg/damage/damage.h"
#include "pg/shared/gate.h"
#include "pg/files/open_files.h"

PG_FUNCTION_INFO_V1(qlog_damage);
PG_FUNCTION_INFO_V1(qlog_stat_progress_verify);

/*
 * Get the name of a log's queue; returns false unless it has exactly one. *out is set if any of
 * its queues is out of service. Takes the state lock, shared.
 */
static bool
damage_queue_of_log(uint64 log, QlogDamageName *name, bool *out)
{
	uint32		n = 0;
	uint32		nids;
	uint64	   *ids = qlog_list_of_log(log, &nids);

	*out = false;
	for (uint32 i = 0; i < nids && !(*out && n > 1); i++)
	{
		const QcQueue *queue;

		CHECK_FOR_INTERRUPTS();
		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, ids[i]);
		if (queue != NULL && queue->state != QC_QUEUE_DEAD)
		{
			n++;
			*out |= queue->damaged != 0;
			qlog_damage_name(name, queue);
		}
		qlog_unlock_state();
	}
	pfree(ids);
	return n == 1;
}

/*
 * Get the name of a partition's queue; returns false if it is gone. *out is set if the queue is
 * out of service. Takes the state lock, shared.
 */
static bool
damage_queue_of_partition(uint64 id, QlogDamageName *name, bool *out)
{
	const QcQueue *queue;

	qlog_lock_state_shared();
	queue = qc_partition_queue(qlog_state, id);
	if (queue != NULL)
	{
		*out = queue->damaged != 0;
		qlog_damage_name(name, queue);
	}
	qlog_unlock_state();
	return queue != NULL && name->len > 0;
}

/* Add the row for a note to the result. Unknown values are NULL. No lock may be held. */
static void
damage_put_row(ReturnSetInfo *result, const QlogDamageNote *note)
{
	Datum		values[8];
	bool		nulls[8] = {false};
	char		path[QC_PATH_MAX];
	QlogDamageName name = {0};
	bool		out = false;

	nulls[0] = !(note->partition != 0 ? damage_queue_of_partition(note->partition, &name, &out) :
				 damage_queue_of_log(note->log, &name, &out));
	values[0] = nulls[0] ? (Datum) 0 : qlog_text_datum(name.text, name.len);
	qc_path_file(path, qlog_files()->layout, note->log, note->file, "qlog");
	values[1] = CStringGetTextDatum(path);
	values[2] = Int64GetDatum((int64) note->position);
	values[3] = Int64GetDatum((int64) note->bytes);
	nulls[1] = nulls[2] = note->file == 0;
	nulls[3] = note->bytes == 0;
	values[4] = CStringGetTextDatum(note->text);
	values[5] = BoolGetDatum(note->needed);
	values[6] = BoolGetDatum(out);
	values[7] = TimestampTzGetDatum(note->found_at);
	nulls[7] = note->found_at == 0;
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/*
 * Make a note for a queue that a recovery has put out of service. Returns false if it was repaired
 * or dropped meanwhile. Takes the state lock, shared.
 */
static bool
damage_describe_queue(uint64 id, QlogDamageNote *note)
{
	const QcQueue *queue;
	bool		out;

	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, id);
	out = queue != NULL && queue->damaged && queue->state != QC_QUEUE_DEAD;
	if (out)
	{
		*note = (QlogDamageNote)
		{
			.log = queue->log_id, .file = queue->damage_file,
			.position = queue->damage_position, .needed = true, .text = "queue is out of service"
		};
	}
	qlog_unlock_state();
	return out;
}

static bool
damage_is_listed(const QlogDamageNote *notes, uint32 n, const QlogDamageNote *note)
{
	for (uint32 i = 0; i < n; i++)
	{
		if (notes[i].log == note->log && notes[i].file == note->file && notes[i].position == note->position)
			return true;
	}
	return false;
}

/*
 * The view qlog_damage: a row for each noted place, and one for each queue that is out of service
 * because of a place that is not noted.
 */
Datum
qlog_damage(PG_FUNCTION_ARGS)
{
	QlogDamageNote *notes = palloc(QLOG_DAMAGE_MAX * sizeof(QlogDamageNote));
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	uint64	   *ids;
	uint32		n;
	uint32		nids;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	LWLockAcquire(&qlog_shared->damage_lock, LW_SHARED);
	n = qlog_shared->ndamage;
	memcpy(notes, qlog_shared->damage, n * sizeof(QlogDamageNote));
	LWLockRelease(&qlog_shared->damage_lock);
	for (uint32 i = 0; i < n; i++)
		damage_put_row(result, &notes[i]);
	ids = qlog_damage_out_of_service(&nids);
	for (uint32 i = 0; i < nids; i++)
	{
		QlogDamageNote note;

		if (damage_describe_queue(ids[i], &note) && !damage_is_listed(notes, n, &note))
			damage_put_row(result, &note);
	}
	return (Datum) 0;
}

/*
 * The view qlog_stat_progress_verify: a row for each running verification. The slots are read
 * without a lock, so a row may mix two moments.
 */
Datum
qlog_stat_progress_verify(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	if (qlog_shared == NULL)
		qlog_gate_check();
	InitMaterializedSRF(fcinfo, 0);
	for (int i = 0; i < QLOG_VERIFY_PROGRESS_MAX; i++)
	{
		QlogVerifyProgress p = qlog_shared->verify_progress[i];
		Datum		values[9];
		bool		nulls[9] = {false};
		char		path[QC_PATH_MAX];

		if (p.pid == 0)
			continue;
		p.what[sizeof(p.what) - 1] = '\0';
		values[0] = Int32GetDatum(p.pid);
		values[1] = CStringGetTextDatum(p.what);
		nulls[2] = p.file == 0;
		qc_path_file(path, qlog_files()->layout, p.log, p.file, "qlog");
		values[2] = CStringGetTextDatum(path);
		values[3] = Int64GetDatum((int64) p.files_done);
		values[4] = Int64GetDatum((int64) p.files_total);
		values[5] = Int64GetDatum((int64) p.bytes_done);
		values[6] = Int64GetDatum((int64) p.bytes_total);
		values[7] = Int64GetDatum((int64) p.findings);
		values[8] = TimestampTzGetDatum(p.started_at);
		tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
	}
	return (Datum) 0;
}
