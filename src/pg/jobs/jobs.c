/*
 * jobs.c
 *		The C functions of the extension qlog_jobs (jobs.h). src/jobs/queues.sql declares and describes them.
 *
 * A job is a message. A "long" job stores "records" of its steps, sleeps and events in the table
 * _qlog_jobs.steps. To "fence" a message is to let the transaction commit only if the lease still
 * holds that message.
 */
#include "pg/jobs/jobs.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "port/pg_bswap.h"
#include "utils/array.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/uuid.h"

#include "pg/base/row.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/jobs_version.h"
#include "pg/catalog/list.h"
#include "pg/catalog/lookup.h"
#include "pg/answer/late_answer.h"
#include "pg/answer/run.h"
#include "pg/files/sleepers.h"
#include "pg/group/group.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/shared/upkeep_call.h"
#include "pg/xact/job.h"
#include "pg/xact/stage_answer.h"

#include "core/delivery/flight.h"
#include "core/delivery/lease.h"

PG_FUNCTION_INFO_V1(qlog_jobs_home);
PG_FUNCTION_INFO_V1(qlog_jobs_id_of);
PG_FUNCTION_INFO_V1(qlog_jobs_queue);
PG_FUNCTION_INFO_V1(qlog_jobs_groups);
PG_FUNCTION_INFO_V1(qlog_jobs_lease_at);
PG_FUNCTION_INFO_V1(qlog_jobs_hold);
PG_FUNCTION_INFO_V1(qlog_jobs_use_hold);
PG_FUNCTION_INFO_V1(qlog_jobs_start_afresh);
PG_FUNCTION_INFO_V1(qlog_jobs_lease);
PG_FUNCTION_INFO_V1(qlog_jobs_latest_outcomes);

/* The message that qlog_jobs_fence_message() was last called for with success. */
static pg_uuid_t held_id;

/* That fence was made for a call of a SECURITY DEFINER function, which has not come yet. */
static bool is_hold_offered = false;

/*
 * Turn `row` into the composite result of the calling SQL function. Columns that the caller has
 * not added are NULL. The result's tuple descriptor is cached in fn_extra.
 */
Datum
qlog_jobs_result(FunctionCallInfo fcinfo, QlogRow *row)
{
	if (fcinfo->flinfo->fn_extra == NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(fcinfo->flinfo->fn_mcxt);
		TupleDesc	columns;

		(void) get_call_result_type(fcinfo, NULL, &columns);
		fcinfo->flinfo->fn_extra = BlessTupleDesc(columns);
		MemoryContextSwitchTo(caller);
	}
	while (row->n < QLOG_ROW_COLUMNS)
		qlog_row_add_if(row, false, 0);
	return HeapTupleGetDatum(heap_form_tuple(fcinfo->flinfo->fn_extra, row->values, row->nulls));
}

/*
 * Look up a function in _qlog_jobs, and return InvalidOid unless it belongs to the extension.
 * Without the extension, any role could have made its schema.
 */
Oid
qlog_jobs_function(char *name, int nargs, const Oid *types)
{
	Oid			extension = get_extension_oid("qlog_jobs", true);
	Oid			function;

	if (!OidIsValid(extension))
		return InvalidOid;
	function = LookupFuncName(list_make2(makeString("_qlog_jobs"), makeString(name)), nargs, types, true);
	if (!OidIsValid(function) || getExtensionOfObject(ProcedureRelationId, function) != extension)
		return InvalidOid;
	return function;
}

Oid
qlog_jobs_cached_function(const char *name, int nargs, const Oid *types)
{
	Oid			schema = get_namespace_oid("_qlog_jobs", true);

	if (!OidIsValid(schema))
		return InvalidOid;
	return GetSysCacheOid3(PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
						   PointerGetDatum(buildoidvector(types, nargs)), ObjectIdGetDatum(schema));
}

/*
 * Return a palloc'd string that identifies this cluster, qlog's data directory and this database.
 * qlog_jobs stores it in its rows, to tell them from rows that were copied from another database.
 */
char *
qlog_jobs_home_name(void)
{
	return psprintf(UINT64_FORMAT "/" UINT64_FORMAT "/%u", GetSystemIdentifier(), (uint64) qlog_state->directory_id, MyDatabaseId);
}

Datum
qlog_jobs_home(PG_FUNCTION_ARGS)
{
	(void) fcinfo;
	qlog_enter_read();
	PG_RETURN_TEXT_P(cstring_to_text(qlog_jobs_home_name()));
}

/* Return the id of the committed queue of this name, or 0. */
static uint64
jobs_committed_id(QlogName name)
{
	const QcQueue *queue;
	uint64		id;

	qlog_lock_state_shared();
	queue = qc_queue_by_name(qlog_state, MyDatabaseId, name.text, name.len);
	id = queue != NULL ? queue->id : 0;
	qlog_unlock_state();
	return id;
}

Datum
qlog_jobs_id_of(PG_FUNCTION_ARGS)
{
	QlogName	name = qlog_queue_name(PG_GETARG_DATUM(0));
	const QlogChange *change;
	uint32		n;

	qlog_enter_read();
	change = qlog_stage_find_queue(name);
	if (change != NULL)
		PG_RETURN_INT64(change->kind == QLOG_CHANGE_CREATED || change->kind == QLOG_CHANGE_ALTERED ? change->queue.id : 0);

	/* A listing creates the queues of a clone, which so far has only their stored rows. */
	if (jobs_committed_id(name) == 0)
		pfree(qlog_list_visible(&n));
	PG_RETURN_INT64(jobs_committed_id(name));
}

Datum
qlog_jobs_queue(PG_FUNCTION_ARGS)
{
	QlogListed	listed;
	const QlogQueue *queue = &listed.queue;
	QlogRow		row = {0};

	qlog_enter_read();

	/*
	 * qlog_jobs checks a privilege with this function before it writes any row, except for an
	 * ack's.
	 */
	qlog_upkeep_uses_jobs = true;
	if (!qlog_list_get((uint64) PG_GETARG_INT64(0), &listed))
		return qlog_jobs_result(fcinfo, &row);
	qlog_row_add(&row, Int64GetDatum((int64) queue->id));
	qlog_row_add(&row, qlog_text_datum(listed.name.text, listed.name.len));
	qlog_row_add_if(&row, listed.created_at != 0, TimestampTzGetDatum(qlog_timestamptz(listed.created_at)));
	qlog_row_add(&row, BoolGetDatum(qlog_acl_has(queue, GetUserId(), QLOG_PUSH, ACLMASK_ANY)));
	qlog_row_add(&row, BoolGetDatum(qlog_acl_has(queue, GetUserId(), QLOG_POP, ACLMASK_ANY)));
	qlog_row_add(&row, BoolGetDatum(qlog_acl_has(queue, GetUserId(), QLOG_MANAGE, ACLMASK_ANY)));
	qlog_row_add(&row, BoolGetDatum(qlog_acl_reads(queue)));
	qlog_row_add(&row, BoolGetDatum(qlog_acl_sees(queue)));
	qlog_row_add_if(&row, queue->options.value[QC_OPT_MAX_BYTES] != QC_FOREVER, Int64GetDatum(queue->options.value[QC_OPT_MAX_BYTES]));
	return qlog_jobs_result(fcinfo, &row);
}

static bool
jobs_has_letters(const QcQueue *queue, const void *context)
{
	(void) context;
	return queue->database == MyDatabaseId && queue->dead > 0 && !queue->damaged;
}

/* One group as qlog_jobs_groups() shows it. */
typedef struct JobsGroup
{
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
	uint64		side;			/* 0 if it has no dead letters */
	uint64		settled;
} JobsGroup;

/*
 * Return the bytea at which a position of a side queue begins in the column qlog_messages.place,
 * for use as a bound of a range. A side queue is a hidden partition, here that of a group's dead
 * letters, and `side` is its id. The value has both numbers in big-endian order, and then four
 * zero bytes.
 */
Datum
qlog_jobs_place(uint64 side, uint64 position)
{
	uint64		parts[] = {pg_hton64(side), pg_hton64(position), 0};

	return qlog_text_datum(parts, 2 * sizeof(uint64) + sizeof(uint32));
}

/* Add a group without dead letters, unless the list has it. */
static uint32
jobs_add_group(JobsGroup *groups, uint32 n, QlogName name)
{
	for (uint32 i = 0; i < n; i++)
	{
		if (groups[i].name_len == name.len && memcmp(groups[i].name, name.text, name.len) == 0)
			return n;
	}
	if (n == QC_GROUPS_MAX)
		return n;
	groups[n] = (JobsGroup) {.name_len = (uint16) name.len};
	memcpy(groups[n].name, name.text, name.len);
	return n + 1;
}

static bool
jobs_has_dropped_group(uint64 queue, QlogName name)
{
	const QlogGroupChange *change = qlog_stage_find_group(queue, name);

	return change != NULL && change->kind == QLOG_GROUP_DROPPED;
}

/* Turn the committed groups of a queue into those that this transaction sees, and return their number. */
static uint32
jobs_apply_own_changes(const QlogQueue *queue, JobsGroup *groups, uint32 committed)
{
	const QlogName default_group = {"", 0};
	uint32		n = 0;

	for (uint32 i = 0; i < committed; i++)
	{
		if (!jobs_has_dropped_group(queue->id, (QlogName) {groups[i].name, groups[i].name_len}))
			groups[n++] = groups[i];
	}
	if (queue->own && !jobs_has_dropped_group(queue->id, default_group))
		n = jobs_add_group(groups, n, default_group);
	for (uint32 i = 0; i < qlog_stage.ngroups; i++)
	{
		QlogName	name = {qlog_stage.groups[i].name, qlog_stage.groups[i].name_len};

		if (qlog_stage.groups[i].queue == queue->id && !jobs_has_dropped_group(queue->id, name))
			n = jobs_add_group(groups, n, name);
	}
	return n;
}

/* List the groups of one queue or, given NULL, of all queues that have dead letters. */
Datum
qlog_jobs_groups(PG_FUNCTION_ARGS)
{
	JobsGroup  *groups = palloc(QC_GROUPS_MAX * sizeof(JobsGroup));
	uint64		given = PG_ARGISNULL(0) ? 0 : (uint64) PG_GETARG_INT64(0);
	uint32		nids = 1;
	const uint64 *ids;

	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);
	ids = PG_ARGISNULL(0) ? qlog_list_where(jobs_has_letters, NULL, &nids) : &given;
	for (uint32 i = 0; i < nids; i++)
	{
		const QcQueue *queue;
		QlogQueue	seen;
		uint32		n = 0;

		if (!qlog_queue_by_id(ids[i], &seen) || !qlog_acl_sees(&seen))
			continue;
		qlog_lock_state_shared();
		queue = qc_queue_by_id(qlog_state, ids[i]);
		for (const QcGroup *group = queue == NULL ? NULL : QC_AT(qlog_state, QcGroup, queue->groups); group != NULL;
			 group = QC_AT(qlog_state, QcGroup, group->next))
		{
			const QcPartition *side;

			if (group->state != QC_GROUP_LIVE)
				continue;
			side = group->dead_partition == 0 ? NULL : qc_partition_by_id(qlog_state, group->dead_partition);
			groups[n].name_len = group->name_len;
			memcpy(groups[n].name, qc_name_at(qlog_state, group->name), group->name_len);
			groups[n].side = side != NULL && side->visible > 0 ? side->id : 0;
			groups[n++].settled = side != NULL ? side->stable : 0;
		}
		qlog_unlock_state();
		n = jobs_apply_own_changes(&seen, groups, n);
		for (const JobsGroup *group = groups; group < groups + n; group++)
		{
			QlogRow		row = {0};

			qlog_row_add(&row, Int64GetDatum((int64) ids[i]));
			qlog_row_add(&row, qlog_text_datum(group->name, group->name_len));
			qlog_row_add_if(&row, group->side != 0, Int64GetDatum((int64) group->side));
			qlog_row_add_if(&row, group->side != 0, Int64GetDatum((int64) group->settled));
			qlog_row_add_if(&row, group->side != 0, qlog_jobs_place(group->side, 0));
			qlog_row_add_if(&row, group->side != 0, qlog_jobs_place(group->side, group->settled));
			qlog_row_put(fcinfo, &row);
		}
	}
	return (Datum) 0;
}

/*
 * Let this transaction commit only if the lease (SQL argument 0) still holds the message (SQL
 * argument 1), and raise an error if it does not hold it now. Returns the message's attempt
 * number. This is called before a job's records are read or written, so that a worker that has
 * lost its lease cannot commit a step.
 */
uint32
qlog_jobs_fence_message(FunctionCallInfo fcinfo)
{
	Datum		id = PG_GETARG_DATUM(1);
	QlogJobsRun *run = qlog_jobs_run_find(fcinfo);
	uint32		attempt;

	if (PG_ARGISNULL(0) || PG_ARGISNULL(1))
		qlog_arg_missing(PG_ARGISNULL(0) ? "lease_id" : "message_id");
	qlog_job_make_writable();
	qlog_enter("a step");
	if (run != NULL)
	{
		/*
		 * A handler is running this very job, so its position is known. Mark the job as long, so
		 * that the handler deals with its records after the call.
		 */
		qlog_stage_fence(qlog_lease_of_handler, run->loc->partition, run->loc->position);
		run->is_long = true;
		attempt = run->loc->attempt;
	}
	else
	{
		ArrayType  *ids = construct_array(&id, 1, UUIDOID, UUID_LEN, false, TYPALIGN_CHAR);

		attempt = qlog_lease_fence(qlog_lease_id(PG_GETARG_DATUM(0)), PointerGetDatum(ids));
	}

	/* Remember the message for qlog_jobs_lease. */
	held_id = *DatumGetUUIDP(id);
	is_hold_offered = false;
	return attempt;
}

void
qlog_jobs_offer_hold(void)
{
	is_hold_offered = true;
}

/*
 * SQL function _qlog_jobs.use_hold(). A fence proves the privilege of the role that has made it, so
 * it serves one call. Later code of the transaction may run as another role.
 */
Datum
qlog_jobs_use_hold(PG_FUNCTION_ARGS)
{
	bool		was_offered = is_hold_offered;

	(void) fcinfo;
	is_hold_offered = false;
	PG_RETURN_BOOL(was_offered);
}

/* _qlog_jobs.lease_at(): the lease of a row of qlog_messages. */
Datum
qlog_jobs_lease_at(PG_FUNCTION_ARGS)
{
	QlogName	group_name = qlog_group_name(fcinfo, 1);
	const bytea *place = PG_GETARG_BYTEA_PP(2);
	uint64		parts[2] = {};	/* the partition's id and the position */
	QlogQueue	queue;
	const QcGroup *group;
	const QcPartition *partition;
	const QcCursor *cursor;
	const QcFlight *flight;
	uint64		lease;

	qlog_enter_read();
	if (!qlog_queue_find_present(qlog_partition_name(PG_GETARG_DATUM(0)), &queue) || !qlog_acl_sees(&queue))
		PG_RETURN_NULL();
	memcpy(parts, VARDATA_ANY(place), Min(VARSIZE_ANY_EXHDR(place), sizeof(parts)));
	qlog_lock_state_shared();
	partition = qc_resident_by_id(qlog_state, pg_ntoh64(parts[0]));
	group = qlog_group_in_state(queue.id, group_name);
	cursor = group == NULL || partition == NULL || partition->queue != group->queue ? NULL : qc_cursor_of(qlog_state, partition, group);
	flight = cursor == NULL ? NULL : qc_cursor_flight(qlog_state, cursor, pg_ntoh64(parts[1]));
	lease = flight == NULL || flight->lease == 0 ? 0 : QC_AT(qlog_state, QcLease, flight->lease)->id;
	qlog_unlock_state();
	if (lease == 0)
		PG_RETURN_NULL();
	PG_RETURN_INT64((int64) lease);
}

Datum
qlog_jobs_hold(PG_FUNCTION_ARGS)
{
	(void) qlog_jobs_fence_message(fcinfo);
	qlog_jobs_offer_hold();
	PG_RETURN_DATUM(PG_GETARG_DATUM(0));
}

/*
 * SQL function _qlog_jobs.start_afresh(lease, id): reset a leased job's count of attempts, so that
 * its next delivery is attempt 1, unless the present delivery fails. Returns the lease.
 *
 * We only set a flag in shared memory. Nothing is logged here, because the log entry of the next
 * delivery records its attempt.
 */
Datum
qlog_jobs_start_afresh(PG_FUNCTION_ARGS)
{
	const QlogDone *fence;
	const QcLease *lease;
	const QcPartition *partition;
	QcFlight   *flight = NULL;

	/* Check the lease. This appends the message's partition and position to qlog_stage.done. */
	(void) qlog_jobs_fence_message(fcinfo);
	qlog_jobs_offer_hold();
	fence = &qlog_stage.done[qlog_stage.ndone - 1];

	/* Set the flag in the message's "flight", which is its delivery state in the lease's group. */
	qlog_lock_state();
	lease = qc_lease_by_id(qlog_state, fence->lease);
	partition = qc_resident_by_id(qlog_state, fence->partition);
	if (lease != NULL && partition != NULL)
		flight = qc_lease_flight(qlog_state, lease, partition, fence->first);
	if (flight != NULL)
		flight->starts_afresh = 1;
	qlog_unlock_state();
	PG_RETURN_DATUM(PG_GETARG_DATUM(0));
}

/*
 * Was this transaction's last ack, reject or fence for this lease? If so, that call has checked
 * the role's privilege to pop, on which our callers rely. The repetition of an earlier ack, which
 * is staged with a count of 0, does not qualify.
 */
bool
qlog_jobs_has_answered(uint64 lease)
{
	const QlogDone *last = qlog_stage.ndone > 0 ? &qlog_stage.done[qlog_stage.ndone - 1] : NULL;

	return last != NULL && last->lease == lease && last->count > 0;
}

/*
 * Look up the lease with this id. Sets *queue to the id of its queue, and *group to the name of
 * its consumer group as a text. Returns false, with *queue set to 0, if the lease has ended.
 */
bool
qlog_jobs_lease_place(uint64 id, uint64 *queue, Datum *group)
{
	const QcLease *lease;
	char		name[QLOG_NAME_MAX];
	uint16		name_len = 0;

	/* The caller may go on to write rows of qlog_jobs, of which job_upkeep must learn at commit. */
	qlog_upkeep_uses_jobs = true;
	*queue = 0;
	qlog_lock_state_shared();
	lease = qc_lease_by_id(qlog_state, id);
	if (lease != NULL)
	{
		const QcGroup *of_lease = QC_AT(qlog_state, QcGroup, lease->group);

		*queue = QC_AT(qlog_state, QcQueue, lease->queue)->id;
		name_len = of_lease->name_len;
		memcpy(name, qc_name_at(qlog_state, of_lease->name), name_len);
	}
	qlog_unlock_state();
	*group = qlog_text_datum(name, name_len);
	return *queue != 0;
}

/*
 * Describe the lease of the transaction's last answer or fence. That call has proved the privilege pop, on which
 * qlog_jobs relies when it stores outcomes and steps with the rights of its owner.
 */
Datum
qlog_jobs_lease(PG_FUNCTION_ARGS)
{
	uint64		lease = qlog_late_heir_or_self(qlog_lease_id(PG_GETARG_DATUM(0)));
	QlogListed	listed = {0};
	QlogRow		row = {0};
	uint64		queue;
	Datum		group;

	qlog_enter_read();
	if (!qlog_jobs_has_answered(lease))
		return qlog_jobs_result(fcinfo, &row);
	if (qlog_jobs_lease_place(lease, &queue, &group))
		(void) qlog_list_get(queue, &listed);
	qlog_row_add_if(&row, queue != 0, Int64GetDatum((int64) queue));
	qlog_row_add(&row, TimestampTzGetDatum(qlog_timestamptz(listed.created_at)));
	qlog_row_add(&row, group);
	qlog_row_add_if(&row, qlog_stage.done[qlog_stage.ndone - 1].stays, UUIDPGetDatum(&held_id));
	return qlog_jobs_result(fcinfo, &row);
}

/* Call the STABLE function outcomes_of() with a new snapshot, even if the transaction has only one. */
Datum
qlog_jobs_latest_outcomes(PG_FUNCTION_ARGS)
{
	const Oid	types[] = {INT8OID, TEXTOID, UUIDARRAYOID};
	Oid			function = qlog_jobs_function("outcomes_of", lengthof(types), types);
	Datum		outcomes;

	PushActiveSnapshot(GetLatestSnapshot());
	outcomes = OidFunctionCall3(function, PG_GETARG_DATUM(0), PG_GETARG_DATUM(1), PG_GETARG_DATUM(2));
	PopActiveSnapshot();
	return outcomes;
}

void
qlog_jobs_finish_move(void)
{
	Oid			function = qlog_jobs_function("finish_move", 0, NULL);

	qlog_jobs_refuse_outdated();
	if (OidIsValid(function))
		(void) OidFunctionCall0(function);
}

void
qlog_jobs_note_restore(Datum queue, bool keeps_ids)
{
	const Oid	type = TEXTOID;
	Oid			function = qlog_jobs_function("note_restore", 1, &type);

	if (OidIsValid(function))
		(void) OidFunctionCall1(function, queue);
	if (keeps_ids && OidIsValid(function = qlog_jobs_function("note_kept_ids", 1, &type)))
		(void) OidFunctionCall1(function, queue);
}

/*
 * Call the STABLE function of qlog_jobs with this name, and return its sorted message ids as a
 * filter for a scan. The filter is empty if the function is missing. `latest` asks for a new
 * snapshot, which a parallel plan cannot take.
 */
static QlogChoice
jobs_choose(char *name, bool latest)
{
	Oid			function = qlog_jobs_function(name, 0, NULL);
	QlogChoice	choice = {.given = true};
	ArrayType  *ids;

	if (!OidIsValid(function))
		return choice;
	PushActiveSnapshot(latest && !IsInParallelMode() ? GetLatestSnapshot() : GetActiveSnapshot());
	ids = DatumGetArrayTypeP(OidFunctionCall0(function));
	PopActiveSnapshot();

	/* The values point into the array, which has no NULLs. */
	choice.n = (uint32) ArrayGetNItems(ARR_NDIM(ids), ARR_DIMS(ids));
	choice.values = palloc((choice.n + 1) * sizeof(QlogName));
	for (uint32 i = 0; i < choice.n; i++)
		choice.values[i] = (QlogName) {ARR_DATA_PTR(ids) + i * UUID_LEN, UUID_LEN};
	return choice;
}

/*
 * Return the ids of the jobs that have begun to store records, as of a new snapshot. An export of
 * messages uses them to warn that it leaves those records behind.
 */
QlogChoice
qlog_jobs_with_steps(void)
{
	return jobs_choose("jobs_with_steps", true);
}

/*
 * Return the ids of the jobs that sleep, wait for an event, or wait to retry a step. `latest` asks
 * for a new snapshot instead of the active one.
 */
QlogChoice
qlog_jobs_asleep(bool latest)
{
	/* A dump must work before the update too. Its sleeping jobs are then plain delayed messages. */
	return qlog_jobs_is_usable() ? jobs_choose("jobs_asleep", latest) : (QlogChoice) {.given = true};
}

/*
 * Warn that the messages being exported from this queue do not include the records of their jobs.
 */
void
qlog_jobs_warn_of_steps(QlogName queue)
{
	ereport(WARNING,
			(errmsg("queue \"%.*s\" has long jobs, whose steps are not part of their messages", QLOG_NAME(queue)),
			 errdetail("Wherever the steps are missing, these jobs start from their first step again."),
			 errhint("Import the messages with their ids into this database, or into a restored dump of it.")));
}
