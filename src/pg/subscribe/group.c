/*
 * group.c
 *		queue_subscribe and queue_seek: consumer groups and their positions.
 *
 * They take effect at COMMIT, together with the transaction's table changes. That happens at the
 * seq of its decision (core/commit/order.h), so every push is either before or after them.
 * But the end of a queue is the end at the call (pg/xact/calls.h, pg/xact/new_groups.h).
 */
#include "postgres.h"

#include "access/xact.h"
#include "fmgr.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "pg/base/omitted.h"
#include "pg/base/times.h"
#include "pg/catalog/longer_form.h"
#include "pg/catalog/partition.h"
#include "pg/catalog/record.h"
#include "pg/change/seek_back.h"
#include "pg/log/audit.h"
#include "pg/group/group.h"
#include "pg/read/position.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/files/sleepers.h"
#include "pg/answer/run.h"
#include "pg/subscribe/locked_group.h"
#include "pg/subscribe/seek_history.h"
#include "pg/xact/calls.h"

#include "core/delivery/purge.h"

/* Arguments. */
enum
{
	ARG_QUEUE,
	ARG_CONSUMER_GROUP,
	ARG_START_AT,
	ARG_PARTITION = 2,			/* of queue_seek */
	ARG_TO_POSITION,
	ARG_TO_TIME,
	ARG_TO_END,

	/*
	 * The form with force has it in the place of the partition, because it cannot follow arguments
	 * with defaults.
	 */
	ARG_FORCE = ARG_PARTITION,
	ARG_FORCED_PARTITION = ARG_TO_END + 1
};

PG_FUNCTION_INFO_V1(queue_subscribe);
PG_FUNCTION_INFO_V1(queue_seek_3_0);

/* The point at which a group is to start; start_at is a time or a position. */
typedef struct GroupStart
{
	uint8		start;			/* QC_START_* */
	int64		start_at;
} GroupStart;

/* Reject a NULL queue or group before any other argument is examined. */
static void
group_require_arguments(FunctionCallInfo fcinfo)
{
	qlog_require(fcinfo, ARG_QUEUE, "queue");
	qlog_require(fcinfo, ARG_CONSUMER_GROUP, "consumer_group");
}

static void
group_lock_and_find(FunctionCallInfo fcinfo, QlogLockedGroup *group)
{
	QlogName	queue = qlog_queue_name(PG_GETARG_DATUM(ARG_QUEUE));

	qlog_locked_group(queue, qlog_group_name(fcinfo, ARG_CONSUMER_GROUP), group);
}

/* Start with the messages pushed at this time or later. The infinities mean the two ends. */
static GroupStart
group_start_from_time(TimestampTz instant)
{
	if (TIMESTAMP_IS_NOEND(instant))
		return (GroupStart) {QC_START_NEW, 0};

	/* No message is older than 1970, and a negative QcGroup.start_at stands for a seq. */
	if (TIMESTAMP_IS_NOBEGIN(instant) || qlog_unix_us(instant) < 0)
		return (GroupStart) {QC_START_OLDEST, 0};
	return (GroupStart) {QC_START_TIME, qlog_unix_us(instant)};
}

static void
group_start_error_hint(void *unused)
{
	(void) unused;
	errhint("Argument \"start_at\" is \"new\", \"oldest\" or a timestamp.");
}

static TimestampTz
group_parse_timestamp(char *text)
{
	ErrorContextCallback context = {.previous = error_context_stack, .callback = group_start_error_hint};
	Datum		instant;

	error_context_stack = &context;
	instant = DirectFunctionCall3(timestamptz_in, CStringGetDatum(text), ObjectIdGetDatum(InvalidOid),
								  Int32GetDatum(-1));
	error_context_stack = context.previous;
	return DatumGetTimestampTz(instant);
}

/* Parse the argument start_at: NULL, 'new', 'oldest', or a timestamp. */
static GroupStart
group_parse_start(FunctionCallInfo fcinfo)
{
	char	   *start;

	if (PG_ARGISNULL(ARG_START_AT))
		return (GroupStart) {QC_START_NEW, 0};
	start = text_to_cstring(PG_GETARG_TEXT_PP(ARG_START_AT));
	if (strcmp(start, "new") == 0)
		return (GroupStart) {QC_START_NEW, 0};
	if (strcmp(start, "oldest") == 0)
		return (GroupStart) {QC_START_OLDEST, 0};
	return group_start_from_time(group_parse_timestamp(start));
}

/* Open the call of a seek to the end or of a subscription to new messages, and return its time. Takes the state lock. */
static int64
group_open_call(const QlogLockedGroup *group, uint64 partition)
{
	QcCall		call = {.kind = QC_CALL_SEEK, .queue = group->queue.id, .partition = partition, .group = QC_NO_GROUP};
	const QcGroup *present;

	qlog_call_prepare();
	qlog_lock_state();

	/*
	 * After an earlier seek of this transaction, group->id is that of a successor, which no pop
	 * sees.
	 */
	present = group->found == QLOG_GROUP_MISSING ? NULL : qlog_group_in_state(group->queue.id, group->name);
	if (present != NULL)
		call.group = (uint32) present->id;
	call = qlog_call_open(call);
	qlog_unlock_state();
	return call.at;
}

/* Stage the creation of a group, or return false if it exists. Makes the transaction joint. */
Datum
queue_subscribe(PG_FUNCTION_ARGS)
{
	QlogLockedGroup group;
	GroupStart	place;

	qlog_enter("queue_subscribe()");
	group_require_arguments(fcinfo);
	place = group_parse_start(fcinfo);
	group_lock_and_find(fcinfo, &group);
	if (group.found != QLOG_GROUP_MISSING)
	{
		qlog_locked_group_release(&group);
		PG_RETURN_BOOL(false);
	}
	if (place.start == QC_START_NEW && !group.queue.own)
		place.start_at = group_open_call(&group, 0);
	qlog_group_stage(&group.queue, group.queue_name, group.name, place.start, place.start_at);

	/* The commit must see that a push has followed, so none may join an earlier operation. */
	qlog_stage.nsealed = qlog_stage.nops;
	PG_RETURN_BOOL(true);
}

/* Parse the target of a seek, which is exactly one of to_position, to_time and to_end. */
static GroupStart
group_parse_seek_target(FunctionCallInfo fcinfo)
{
	bool		to_end = !PG_ARGISNULL(ARG_TO_END) && PG_GETARG_BOOL(ARG_TO_END);
	int			n = !PG_ARGISNULL(ARG_TO_POSITION) + !PG_ARGISNULL(ARG_TO_TIME) + to_end;

	if (n != 1)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("queue_seek() needs exactly one of to_position, to_time and to_end"),
				 errdetail("%d of them are given.", n)));
	if (to_end)
		return (GroupStart) {QC_START_NEW, 0};
	if (!PG_ARGISNULL(ARG_TO_TIME))
		return group_start_from_time(PG_GETARG_TIMESTAMPTZ(ARG_TO_TIME));
	if (PG_GETARG_INT64(ARG_TO_POSITION) < 0)
		qlog_arg_invalid("to_position", "It must not be negative.");
	if (PG_GETARG_INT64(ARG_TO_POSITION) == 0)
		return (GroupStart) {QC_START_OLDEST, 0};
	return (GroupStart) {QC_START_POSITION, PG_GETARG_INT64(ARG_TO_POSITION)};
}

/* Stage a seek in all partitions, which replaces the group with a successor. */
static void
group_stage_seek_all(const QlogLockedGroup *group, const GroupStart *place)
{
	QcSeek		seek = {.mode = QC_SEEK_GROUP, .queue = group->queue.id, .group = group->id,
		.successor = qlog_group_take_id(&group->queue), .start = place->start,
		.start_at = place->start_at};

	if (place->start == QC_START_NEW)
		seek.start_at = group_open_call(group, 0);
	qlog_stage_items(group->queue.id, QC_EFFECT_SEEK, &seek, NULL, sizeof(QcSeekItem), 0);
	qlog_stage_group(QLOG_GROUP_SOUGHT, group->queue.id, seek.successor,
					 group->found == QLOG_GROUP_OWN, group->name);
}

/* Return the id of a partition. Raises 42704 if the queue has no partition of this name. Takes the state lock in shared mode. */
static uint64
group_find_partition(const QlogLockedGroup *group, QlogName name)
{
	const QlogQueue *queue = &group->queue;
	QcPartition *partition;
	uint64		id = 0;

	if (queue->own)
		id = name.len == 0 ? queue->default_partition : qlog_stage_find_partition(queue->id, name);
	qlog_lock_state_shared();
	partition = qlog_rouse_name(queue->id, name.text, name.len);
	if (partition != NULL)
		id = partition->id;
	qlog_unlock_state();
	if (id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("queue \"%.*s\" has no partition \"%.*s\"",
						QLOG_NAME(group->queue_name), QLOG_NAME(name))));
	return id;
}

/* Return the position of a partition's first message at or after a time. Takes the state lock in shared mode. */
static uint64
group_position_at(uint64 id, int64 time)
{
	const QcPartition *partition;
	uint64		low;
	uint64		high;

	qlog_lock_state_shared();
	partition = qlog_rouse_id(id);
	low = partition == NULL ? 0 : qc_partition_start(qlog_state, partition);
	high = partition == NULL ? 0 : partition->next;
	qlog_unlock_state();
	return qlog_position_at(id, low, high, time);
}

/* Stage a seek in one partition. The position is clamped to its ends when it takes effect. */
static void
group_stage_seek_partition(const QlogLockedGroup *group, uint64 partition, const GroupStart *place)
{
	QcSeek		seek = {.mode = QC_SEEK_SET, .queue = group->queue.id, .group = group->id};
	QcSeekItem	item = {.partition = partition};

	if (place->start == QC_START_TIME)
		item.position = group_position_at(partition, place->start_at);
	else
		item.position = place->start == QC_START_NEW ? PG_INT64_MAX : (uint64) place->start_at;
	if (place->start == QC_START_NEW)
	{
		seek.start = QC_START_NEW;
		seek.start_at = group_open_call(group, partition);
	}
	qlog_stage_items(group->queue.id, QC_EFFECT_SEEK, &seek, &item, sizeof(QcSeekItem), 1);
}

/* Stage a seek in the partition of this name and in its bands, or with NULL in all partitions. */
static void
group_stage_seek(const QlogLockedGroup *group, const QlogName *name, const GroupStart *place, bool is_forced)
{
	uint64		ids[1 + QC_PRIORITIES] = {name == nullptr ? 0 : group_find_partition(group, *name)};
	uint32		n = 1;
	bool		has_warned = false;

	if (place->start == QC_START_POSITION && (name == nullptr || name->len == 0))
		qlog_partition_check_position(&group->queue, group->queue_name, "to_position");
	if (name != nullptr && name->len == 0)
		n += qlog_partition_bands(&group->queue, ids + 1);
	for (uint32 i = 0; i < n; i++)
	{
		if (name == nullptr)
			group_stage_seek_all(group, place);
		else
			group_stage_seek_partition(group, ids[i], place);
		qlog_seek_back_note(group->queue_name, group->name, place->start, place->start_at, is_forced);
		has_warned = has_warned || qlog_seek_warn_of_gap(&group->queue, group->queue_name, ids[i], place->start, place->start_at);
	}
}

static const char *
group_describe_start(const GroupStart *place)
{
	if (place->start == QC_START_TIME)
		return pstrdup(timestamptz_to_str(qlog_timestamptz(place->start_at)));
	return place->start == QC_START_NEW ? "the end" : psprintf("position " INT64_FORMAT, place->start_at);
}

/* Stage the move of an existing group, in one partition or all. Makes the transaction joint. */
Datum
queue_seek_3_0(PG_FUNCTION_ARGS)
{
	QlogLockedGroup group;
	GroupStart	place;
	bool		has_force = PG_NARGS() > ARG_FORCED_PARTITION;
	int			arg_partition = has_force ? ARG_FORCED_PARTITION : ARG_PARTITION;
	bool		is_for_all;
	QlogName	partition;

	qlog_enter("queue_seek()");
	if (has_force)
		qlog_longer_form_check_seek(fcinfo);
	qlog_jobs_run_note_write();
	group_require_arguments(fcinfo);
	is_for_all = qlog_omits_partition(fcinfo, arg_partition);
	place = group_parse_seek_target(fcinfo);
	group_lock_and_find(fcinfo, &group);
	qlog_refuse_while_restored(group.queue_name);
	if (group.found == QLOG_GROUP_MISSING)
		qlog_group_missing(group.queue_name, group.name);
	(void) GetCurrentTransactionId();
	if (!is_for_all)
		partition = qlog_partition_name(PG_GETARG_DATUM(arg_partition));
	group_stage_seek(&group, is_for_all ? nullptr : &partition, &place,
					 group.found == QLOG_GROUP_OWN || (has_force && !PG_ARGISNULL(ARG_FORCE) && PG_GETARG_BOOL(ARG_FORCE)));
	qlog_audit_seek(group.queue.id, group.name, group_describe_start(&place));
	PG_RETURN_VOID();
}
