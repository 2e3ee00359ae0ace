/*
 * tasks_dump.c
 *		Making the rows of qlog_dumped_work, and restoring them (tasks_dump.h).
 *
 * A row is an array of texts: the name of a table, and then the name and the value of each column that is not NULL.
 * Dumps of earlier releases may lack schedules, and say so in a row like {"omitted 3"}.
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/pg_authid.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/stored.h"
#include "pg/catalog/tasks.h"
#include "pg/dump/tasks_dump.h"
#include "pg/shared/gate.h"

PG_FUNCTION_INFO_V1(qlog_restore_work);

/* One of the two tables. Both begin with the queue and a name. */
typedef struct TaskTable
{
	const char *name;
	const char *noun;
	AclMode		privileges;		/* on the queue, of which a restoring role needs one */
	QlogTaskQuery insert;		/* $2 is a whole row */
} TaskTable;

static TaskTable tables[] = {
	{"qlog_stored_handlers", "handler", QLOG_MANAGE | QLOG_POP, {.sql = "INSERT INTO @qlog_stored_handlers SELECT ($2).* ON CONFLICT DO NOTHING"}},
	{"qlog_stored_schedules", "schedule", QLOG_MANAGE | QLOG_PUSH, {.sql = "INSERT INTO @qlog_stored_schedules SELECT ($2).* ON CONFLICT DO NOTHING"}}
};

#define HANDLERS (&tables[0])
#define OMITTED "omitted"

/* The value of the setting: "{}" for the places of all rows, or else one place. */
static char *request = NULL;

/*
 * Fill in a queue's owner and ACL in *queue from its row in qlog_dumped_queues. Returns false if
 * there is no such row. Unlike an ordinary lookup, this works without qlog's shared state, and has
 * none of the side effects of a first use, such as the warning about a moved queue.
 */
static bool
tasks_find_queue(Datum name, QlogQueue *queue)
{
	Relation	table = qlog_stored_open(AccessShareLock, NULL);
	QlogStored	row;
	bool		found = table != NULL && qlog_stored_find(table, qlog_queue_name(name), &row);

	/* If the queue's owner does not exist, the bootstrap superuser stands in. */
	if (found)
		(void) qlog_stored_decode(&row, BOOTSTRAP_SUPERUSERID, queue);
	if (table != NULL)
		table_close(table, AccessShareLock);
	return found;
}

/*
 * May the current role dump this row? Any role may dump a handler, but a schedule has a payload,
 * which may be confidential.
 */
static bool
tasks_may_dump(const TaskTable *table, TupleTableSlot *row)
{
	QlogQueue	queue = {0};
	bool		null;
	Datum		owner;

	if (table == HANDLERS || has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_DATA))
		return true;

	/* The schedule's owner knows the payload, and the queue's readers get it with each tick. */
	owner = slot_getattr(row, SPI_fnumber(row->tts_tupleDescriptor, "owner"), &null);
	if (has_privs_of_role(GetUserId(), DatumGetObjectId(owner)))
		return true;
	if (!tasks_find_queue(slot_getattr(row, 1, &null), &queue))
		return false;
	return qlog_acl_owns(&queue) || qlog_acl_reads(&queue);
}

/* Append a string to a text array that is being built, and return the array. */
static ArrayBuildState *
tasks_append(ArrayBuildState *texts, const char *string)
{
	return accumArrayResult(texts, CStringGetTextDatum(string), false, TEXTOID, CurrentMemoryContext);
}

/* Fail the dump, because the current role may not read this schedule. */
static _Noreturn void
tasks_refuse_schedule(TupleTableSlot *row)
{
	bool		null;

	ereport(ERROR,
			(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
			 errmsg("permission denied to dump the schedules of queue \"%s\"", TextDatumGetCString(slot_getattr(row, 1, &null))),
			 errdetail("A role can dump its own schedules, and those of queues that it owns or may pop."),
			 errhint("The queue's owner can give the role the privilege pop with queue_grant(), or a superuser can make it a member of pg_read_all_data. "
					 "To dump without any handlers and schedules, add --exclude-table-data='*.qlog_dumped_work'.")));
}

/* Warn, during a restore, that the dumping role was not allowed to read n schedules. */
static void
tasks_warn_of_omitted(unsigned long n)
{
	ereport(WARNING,
			(errmsg_plural("the dump lacks %lu schedule", "the dump lacks %lu schedules", n, n),
			 errdetail("A role can dump its own schedules, and those of queues that it owns or may pop."),
			 errhint("Dump as a member of pg_read_all_data.")));
}

/*
 * Append the address of each row of the table, all of which the current role must be allowed to dump.
 * An address has the form "table:block:offset", with the index in tables[] and the row's TID, and is
 * valid for as long as the dump's snapshot.
 */
static void
tasks_list_places(ArrayBuildState *places, const TaskTable *table)
{
	Relation	relation = table_open(qlog_extension_relation(table->name), AccessShareLock);
	TableScanDesc scan = table_beginscan(relation, GetActiveSnapshot(), 0, NULL QLOG_SINCE_19(0));
	TupleTableSlot *row = table_slot_create(relation, NULL);

	while (table_scan_getnextslot(scan, ForwardScanDirection, row))
	{
		BlockNumber block = ItemPointerGetBlockNumber(&row->tts_tid);
		OffsetNumber offset = ItemPointerGetOffsetNumber(&row->tts_tid);

		CHECK_FOR_INTERRUPTS();
		if (!tasks_may_dump(table, row))
			tasks_refuse_schedule(row);
		tasks_append(places, psprintf("%d:%u:%u", (int) (table - tables), block, offset));
	}
	ExecDropSingleTupleTableSlot(row);
	table_endscan(scan);
	table_close(relation, NoLock);
}

/*
 * Append the table's name, and the column names and values of the row with this TID. Any role can
 * ask for any TID, so its validity and the privileges are checked again.
 */
static void
tasks_list_fields(ArrayBuildState *fields, const TaskTable *table, ItemPointer place)
{
	Relation	relation = table_open(qlog_extension_relation(table->name), AccessShareLock);
	TupleDesc	columns = RelationGetDescr(relation);
	TupleTableSlot *row = table_slot_create(relation, NULL);
	bool		is_in_table = ItemPointerIsValid(place) && ItemPointerGetBlockNumber(place) < RelationGetNumberOfBlocks(relation);
	bool		found = is_in_table && table_tuple_fetch_row_version(relation, place, GetActiveSnapshot(), row);

	if (found && tasks_may_dump(table, row))
	{
		tasks_append(fields, table->name);
		for (int column = 1; column <= columns->natts; column++)
		{
			const char *value = SPI_getvalue(ExecFetchSlotHeapTuple(row, false, NULL), columns, column);

			/* Leave out NULLs, and the column "stamp", which the restore sets itself. */
			if (value == NULL || strcmp(SPI_fname(columns, column), "stamp") == 0)
				continue;
			tasks_append(fields, SPI_fname(columns, column));
			tasks_append(fields, value);
		}
	}
	ExecDropSingleTupleTableSlot(row);
	table_close(relation, NoLock);
}

/*
 * The show hook of qlog.dumped_work, through which pg_dump reads handlers and schedules
 * (tasks_dump.h says why). The dump sets the setting to a request, and set_config() returns what
 * this hook shows: a text array with the answer.
 *
 * The request "{}" lists the addresses of all rows (see tasks_list_places). The dump then sends
 * each element of that list as a request. An address yields the fields of its row. A malformed
 * request yields an empty array.
 */
static const char *
tasks_show(void)
{
	ArrayBuildState *answer = initArrayResult(TEXTOID, CurrentMemoryContext, false);
	unsigned	table;
	unsigned	block;
	unsigned short offset;
	ItemPointerData place;

	if (request[0] == '\0' || !ActiveSnapshotSet() || !qlog_tasks_exists())
		return "{}";
	if (strcmp(request, "{}") == 0)
	{
		for (size_t i = 0; i < lengthof(tables); i++)
			tasks_list_places(answer, &tables[i]);
	}
	else if (sscanf(request, "%u:%u:%hu", &table, &block, &offset) == 3 && table < lengthof(tables))
	{
		ItemPointerSet(&place, block, offset);
		tasks_list_fields(answer, &tables[table], &place);
	}
	return OidOutputFunctionCall(F_ARRAY_OUT, makeArrayResult(answer, CurrentMemoryContext));
}

/* Define qlog.dumped_work, the setting through which a dump reads handlers and schedules. */
void
qlog_tasks_dump_init(void)
{
	DefineCustomStringVariable("qlog.dumped_work", "Internal: lets pg_dump read handlers and schedules.", NULL, &request, "", PGC_USERSET,
							   GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, NULL, NULL, tasks_show);
}

/*
 * Return the elements of the text array that is being inserted into qlog_dumped_work, and set *n
 * to their number. Raises an error if the trigger has fired for anything else, since any role can
 * attach the trigger function to a table of its own.
 */
static Datum *
tasks_inserted_fields(FunctionCallInfo fcinfo, int *n)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	Datum		array;
	Datum	   *fields;
	bool		null;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_FOR_ROW(trigger->tg_event) ||
		RelationGetRelid(trigger->tg_relation) != qlog_extension_relation("qlog_dumped_work"))
		ereport(ERROR,
				(errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
				 errmsg("qlog_restore_work() must be a row trigger on qlog_dumped_work")));
	array = SPI_getbinval(trigger->tg_trigtuple, RelationGetDescr(trigger->tg_relation), 1, &null);
	if (null)
		qlog_arg_missing("fields");
	deconstruct_array(DatumGetArrayTypeP(array), TEXTOID, -1, false, TYPALIGN_INT, &fields, NULL, n);
	if (*n % 2 != 1)
		qlog_arg_invalid("fields", "It must have the name of a table, and then pairs of a column and a value.");
	return fields;
}

/*
 * Return the owner for a restored row: the named role, if it exists and the current role may
 * become it. Otherwise warn and return QLOG_MISSING_ROLE. The row does not go to the restoring
 * role, which may have more privileges.
 */
static Oid
tasks_restored_owner(const TaskTable *table, const char *name)
{
	Oid			owner = strlen(name) < NAMEDATALEN ? get_role_oid(name, true) : InvalidOid;

	if (OidIsValid(owner) && QLOG_MAY_SET_ROLE(GetUserId(), owner))
		return owner;
	ereport(WARNING,
			(errmsg("a %s is restored without its owner, and is held until it is set again", table->noun),
			 errdetail("Role %s does not exist, or the current role cannot act for it.", name)));
	return QLOG_MISSING_ROLE;
}

/*
 * Build a row of the table from the pairs of column name and value that follow fields[0]. Other
 * columns are NULL. The column "stamp" gets 0, which marks the row as a copy from another
 * database, so that it does not run yet.
 */
static HeapTuple
tasks_form_copy(const TaskTable *table, TupleDesc columns, const Datum *fields, int n)
{
	AttInMetadata *input = TupleDescGetAttInMetadata(columns);
	Datum	   *values = palloc0(columns->natts * sizeof(Datum));
	bool	   *nulls = memset(palloc(columns->natts), true, columns->natts);
	int			stamp = SPI_fnumber(columns, "stamp") - 1;

	for (int i = 1; i < n; i += 2)
	{
		const char *name = TextDatumGetCString(fields[i]);
		char	   *value = TextDatumGetCString(fields[i + 1]);
		int			k = SPI_fnumber(columns, name) - 1;

		if (k < 0)
			qlog_arg_invalid("fields", psprintf("A %s has no column \"%s\".", table->noun, name));
		if (strcmp(name, "owner") == 0)
			values[k] = ObjectIdGetDatum(tasks_restored_owner(table, value));
		else
			values[k] = InputFunctionCall(&input->attinfuncs[k], value, input->attioparams[k], input->atttypmods[k]);
		nulls[k] = false;
	}

	/* The first two columns are the key. The two calls raise an error for an invalid name. */
	if (nulls[0] || nulls[1])
		qlog_arg_invalid("fields", "The queue or the name is missing.");
	(void) qlog_queue_name(values[0]);
	(void) qlog_partition_name(values[1]);

	values[stamp] = Int64GetDatum(0);
	nulls[stamp] = false;
	return heap_form_tuple(columns, values, nulls);
}

/*
 * The BEFORE INSERT trigger of qlog_dumped_work: store a dumped handler or schedule in its real
 * table, as a copy that does not run yet. An existing one with the same key is kept. Always
 * returns NULL, so that qlog_dumped_work itself stays empty.
 */
Datum
qlog_restore_work(PG_FUNCTION_ARGS)
{
	int			n;
	Datum	   *fields = tasks_inserted_fields(fcinfo, &n);
	TaskTable  *table = NULL;
	QlogQueue	queue = {0};
	TupleDesc	columns;
	HeapTuple	copy;
	Datum		name;
	Datum		row;
	bool		null;
	unsigned long omitted;

	/* The row "omitted N" only says that the dump is incomplete. */
	if (sscanf(TextDatumGetCString(fields[0]), OMITTED " %lu", &omitted) == 1)
	{
		tasks_warn_of_omitted(omitted);
		return PointerGetDatum(NULL);
	}
	qlog_enter("qlog_restore_work()");

	/* The first field names the table. Build a row of that table from the other fields. */
	for (size_t i = 0; i < lengthof(tables); i++)
		if (strcmp(tables[i].name, TextDatumGetCString(fields[0])) == 0)
			table = &tables[i];
	if (table == NULL)
		qlog_arg_invalid("fields", "It names neither the table of handlers nor that of schedules.");
	table->insert.types[0] = get_rel_type_id(qlog_extension_relation(table->name));
	columns = TypeGetTupleDesc(table->insert.types[0], NIL);
	copy = tasks_form_copy(table, columns, fields, n);
	name = heap_getattr(copy, 1, columns, &null);

	/*
	 * The role needs one of table->privileges on the queue. A parallel restore may bring the queue
	 * later, and then the role must be allowed to create queues.
	 */
	if (!tasks_find_queue(name, &queue))
		qlog_acl_check_create(qlog_queue_name(name));
	else if (!qlog_acl_has(&queue, GetUserId(), table->privileges, ACLMASK_ANY))
		qlog_acl_check(&queue, QLOG_MANAGE, qlog_queue_name(name));

	/* Insert the row, unless its key is taken. */
	row = HeapTupleGetDatum(copy);
	if (qlog_tasks_query(&table->insert, &row, NULL).count == 0)
		ereport(WARNING,
				(errmsg("%s \"%s\" of queue \"%s\" already exists and keeps its definition",
						table->noun, SPI_getvalue(copy, columns, 2), TextDatumGetCString(name))));
	return PointerGetDatum(NULL);
}
