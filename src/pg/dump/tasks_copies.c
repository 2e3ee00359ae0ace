/*
 * tasks_copies.c
 *		The trigger that guards the tables of handlers and schedules and takes in a subscription's rows as copies,
 *		and the release of copies (tasks_copies.h).
 *
 * The column "stamp" of a handler or schedule holds its "origin", a number that stands for the
 * database that wrote the row (qlog_tasks_origin). A row with our origin is "local". Any other is
 * a "copy" from a dump, a template or a subscription, and does not run until qlog_finish_move()
 * "releases" it by giving it our origin.
 */
#include "pg/dump/tasks_copies.h"

#include "access/htup_details.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "utils/rel.h"

#include "pg/base/acting.h"
#include "pg/base/compat.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/lookup.h"
#include "pg/catalog/task_flag.h"
#include "pg/catalog/tasks.h"
#include "pg/group/group.h"

PG_FUNCTION_INFO_V1(qlog_guard_work);

/* Remove a copy that has this key, and return a row if a local one has it. */
#define MAKE_ROOM(table, name) { \
	.sql = "WITH copy AS (DELETE FROM " table " WHERE queue = $2 AND " name " = $3 AND stamp <> $1)" \
	" SELECT FROM " table " WHERE queue = $2 AND " name " = $3 AND stamp = $1", .types = {TEXTOID, TEXTOID}}

static QlogTaskQuery make_room_for_handler = MAKE_ROOM("@qlog_stored_handlers", "consumer_group");
static QlogTaskQuery make_room_for_schedule = MAKE_ROOM("@qlog_stored_schedules", "name");

#define COPIES "(SELECT queue, owner FROM @qlog_stored_handlers WHERE stamp <> $1" \
	" UNION ALL SELECT queue, owner FROM @qlog_stored_schedules WHERE stamp <> $1) AS copies"

static QlogTaskQuery count_copies = {.sql = "SELECT count(*) FROM " COPIES};
static QlogTaskQuery list_copies = {.sql = "SELECT DISTINCT ON (queue, owner::text) queue, owner FROM " COPIES};

/* Schedules keep their times. As after any downtime, each pushes at most its latest tick. */
static QlogTaskQuery release_copies = {
	.sql = "WITH s AS (UPDATE @qlog_stored_schedules SET stamp = $1 WHERE queue = $2 AND owner::text = $3::text AND stamp <> $1)"
	" UPDATE @qlog_stored_handlers SET stamp = $1 WHERE queue = $2 AND owner::text = $3::text AND stamp <> $1"
	" RETURNING consumer_group",
	.types = {TEXTOID, QLOG_TASK_ROLE}
};

/*
 * Decide on a change that logical replication applies to a handler or schedule. Returns the row to
 * write, which gets the origin 0 of a copy, or NULL to skip a change that would hit a row made in
 * this database.
 */
static HeapTuple
copies_follow_publisher(const TriggerData *trigger)
{
	TupleDesc	columns = RelationGetDescr(trigger->tg_relation);
	int			origin_column = SPI_fnumber(columns, "stamp");
	bool		is_update = TRIGGER_FIRED_BY_UPDATE(trigger->tg_event);
	HeapTuple	row = is_update ? trigger->tg_newtuple : trigger->tg_trigtuple;
	bool		is_new_key = !is_update;
	Datum		copy_origin = Int64GetDatum(0);
	Datum		key[2];
	bool		null;

	/* The publisher must not update or delete a local row. */
	if (!TRIGGER_FIRED_BY_INSERT(trigger->tg_event) &&
		DatumGetInt64(heap_getattr(trigger->tg_trigtuple, origin_column, columns, &null)) == qlog_tasks_origin())
		return NULL;
	if (TRIGGER_FIRED_BY_DELETE(trigger->tg_event))
		return row;

	/* Read the key, which is the first two columns, and note whether an update changes it. */
	for (int i = 0; i < 2; i++)
	{
		key[i] = heap_getattr(row, i + 1, columns, &null);
		if (null)
			return NULL;
		is_new_key |= strcmp(SPI_getvalue(row, columns, i + 1), SPI_getvalue(trigger->tg_trigtuple, columns, i + 1)) != 0;
	}

	/*
	 * A duplicate key would stop the whole subscription. So delete a copy that has the new key,
	 * and skip the change if a local row has it.
	 */
	if (is_new_key)
	{
		bool		is_schedule = SPI_fnumber(columns, "schedule") > 0;
		QlogTaskQuery *make_room = is_schedule ? &make_room_for_schedule : &make_room_for_handler;

		if (qlog_tasks_query(make_room, key, NULL).count > 0)
			return NULL;
	}

	/* The row is stored as a copy. */
	null = false;
	return heap_modify_tuple_by_cols(row, columns, 1, &origin_column, &copy_origin, &null);
}

/*
 * Was the trigger fired for a row of qlog_stored_handlers or qlog_stored_schedules? We must check,
 * because any role can attach the trigger function to a table of its own.
 */
static bool
copies_is_own_trigger(const TriggerData *trigger)
{
	Relation	table = trigger->tg_relation;
	const char *name = RelationGetRelationName(table);

	if (!qlog_tasks_is_table_name(name) || RelationGetRelid(table) != qlog_extension_relation(name))
		return false;

	/* The test above also accepts qlog_dumped_work, which has no column "stamp". */
	if (SPI_fnumber(RelationGetDescr(table), "stamp") <= 0)
		return false;
	return TRIGGER_FIRED_FOR_ROW(trigger->tg_event);
}

/*
 * The row trigger that keeps users from changing the tables of handlers and schedules directly. It
 * refuses an INSERT or UPDATE, and silently skips a DELETE, so that tools which empty every table
 * lose nothing.
 */
Datum
qlog_guard_work(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;

	/* qlog's own statements pass. */
	if (CALLED_AS_TRIGGER(fcinfo) && qlog_tasks_in_query())
		return PointerGetDatum(TRIGGER_FIRED_BY_UPDATE(trigger->tg_event) ? trigger->tg_newtuple : trigger->tg_trigtuple);
	if (!CALLED_AS_TRIGGER(fcinfo) || !copies_is_own_trigger(trigger))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("qlog_guard_work() must be a row trigger on qlog_stored_handlers or qlog_stored_schedules")));

	/* The changes of a subscription are stored as copies. */
	if (IsLogicalWorker())
		return PointerGetDatum(copies_follow_publisher(trigger));

	/* This is a user's own statement. Refuse it, or skip the row if it is a DELETE. */
	if (!TRIGGER_FIRED_BY_DELETE(trigger->tg_event))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("only the functions of qlog can change table %s", RelationGetRelationName(trigger->tg_relation)),
				 errhint("Use handler_set() or schedule_set().")));
	return PointerGetDatum(NULL);
}

/* Count the handlers and schedules that have come from another database, and so do not run yet. */
int64
qlog_tasks_count_copies(void)
{
	return qlog_tasks_may_have_rows() ? DatumGetInt64(qlog_tasks_query(&count_copies, NULL, NULL).values[0][0]) : 0;
}

/*
 * Create the consumer group of a handler that is being released, if the queue lacks it. `name` is
 * the queue's name. We act as the handler's owner, and only warn if that role may not create the
 * group.
 *
 * The group can be missing if the queue existed before the restore and kept its own definition.
 */
static void
copies_ensure_group(const QlogQueue *queue, QlogName name, QlogName group, Oid owner)
{
	QlogActing	caller;
	uint64		id;

	if (qlog_group_find(queue, group, &id) != QLOG_GROUP_MISSING)
		return;
	caller = qlog_act_as(owner);
	if (qlog_acl_has(queue, owner, QLOG_POP, ACLMASK_ANY) && qlog_group_may_make(queue))
		qlog_group_ensure(queue, name, group);
	else
		ereport(WARNING,
				(errmsg("consumer group \"%.*s\" of queue \"%.*s\" does not exist", QLOG_NAME(group), QLOG_NAME(name)),
				 errdetail("The owner of its handler may not create it, so no messages wait for that handler."),
				 errhint("Create the group with queue_subscribe().")));
	qlog_stop_acting(caller);
}

/*
 * Let the handlers and schedules that have come from another database run here, by giving them
 * this database's origin. Only those of roles that the current role may become are released. A
 * warning counts the others.
 */
void
qlog_tasks_release_copies(void)
{
	QlogTaskRows copies;
	int64		left;

	if (!qlog_tasks_may_have_rows())
		return;

	/* Go through each pair of a queue and an owner that has copies. */
	copies = qlog_tasks_query(&list_copies, NULL, NULL);
	for (uint64 i = 0; i < copies.count; i++)
	{
		QlogName	name = qlog_queue_name(copies.values[i][0]);
		Oid			owner = DatumGetObjectId(copies.values[i][1]);
		QlogQueue	queue;
		QlogTaskRows handlers;

		/* The owner must exist, and the current role must be able to become it. */
		if (GetUserNameFromId(owner, true) == NULL || !QLOG_MAY_SET_ROLE(GetUserId(), owner))
			continue;
		if (!qlog_queue_find(name, &queue))
			continue;

		/* Release the pair's rows. The query returns the consumer group of each handler. */
		handlers = qlog_tasks_query(&release_copies, copies.values[i], NULL);
		for (uint64 k = 0; k < handlers.count; k++)
			copies_ensure_group(&queue, name, qlog_partition_name(handlers.values[k][0]), owner);

		/* Tell the background workers that the queue now has something to run. */
		if (!qlog_task_flag_is_set(&queue.options))
			qlog_task_flag_stage(&queue, name, true);
		qlog_tasks_changed_handlers();
	}
	left = qlog_tasks_count_copies();
	if (left > 0)
		ereport(WARNING,
				(errmsg_plural("%lld copied handler or schedule stays held", "%lld copied handlers or schedules stay held", left, (long long) left),
				 errdetail("The current role cannot act for the owner, or the owner or the queue is missing."),
				 errhint("qlog_handlers and qlog_schedules list them. Set them again, drop them, or call qlog_finish_move() as a superuser.")));
}
