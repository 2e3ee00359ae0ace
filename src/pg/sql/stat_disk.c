/*
 * stat_disk.c
 *		The view qlog_disk_usage: the disk blocks of qlog's directories, by kind of file and by queue.
 */
#include "postgres.h"

#include "commands/dbcommands.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "pg/base/args.h"
#include "pg/catalog/admin.h"
#include "pg/files/usage.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/view/asked.h"

#include "core/state/log.h"

PG_FUNCTION_INFO_V1(qlog_disk_usage_view);

typedef enum UsageColumn
{
	COLUMN_KIND,
	COLUMN_DATABASE,
	COLUMN_QUEUE,
	COLUMN_LOG_ID,
	COLUMN_FILES,
	COLUMN_BYTES,
	USAGE_COLUMNS
} UsageColumn;

/* The queue that has a log to itself. */
typedef struct LogOwner
{
	Oid			database;		/* InvalidOid if there is no such queue */
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} LogOwner;

/* The system log, shared logs and the log of a dropped queue have no owner. Takes the state lock, shared. */
static void
disk_find_owner(uint64 log, LogOwner *owner)
{
	const QcQueue *queue;

	owner->database = InvalidOid;
	owner->name_len = 0;
	if (log == QLOG_USAGE_NO_LOG || qc_log_stays(qlog_state->shards, log))
		return;
	qlog_lock_state_shared();
	queue = qc_queue_by_id(qlog_state, log);
	if (queue != NULL && queue->state != QC_QUEUE_DEAD && queue->log_id == log)
	{
		owner->database = queue->database;
		owner->name_len = queue->name_len;
		memcpy(owner->name, qc_name_at(qlog_state, queue->name), queue->name_len);
	}
	qlog_unlock_state();
}

static void
disk_put_row(ReturnSetInfo *result, const QlogUsage *usage)
{
	Datum		values[USAGE_COLUMNS] = {0};
	bool		nulls[USAGE_COLUMNS] = {0};
	LogOwner	owner;
	char	   *database;

	disk_find_owner(usage->log, &owner);
	database = OidIsValid(owner.database) ? get_database_name(owner.database) : NULL;
	values[COLUMN_KIND] = CStringGetTextDatum(usage->kind);
	nulls[COLUMN_DATABASE] = database == NULL;
	if (database != NULL)
		values[COLUMN_DATABASE] = CStringGetTextDatum(database);

	/*
	 * The name of another database's queue is in that database's encoding, and no other view shows
	 * it.
	 */
	nulls[COLUMN_QUEUE] = owner.database != MyDatabaseId;
	if (owner.database == MyDatabaseId)
		values[COLUMN_QUEUE] = PointerGetDatum(cstring_to_text_with_len(owner.name, owner.name_len));
	nulls[COLUMN_LOG_ID] = usage->log == QLOG_USAGE_NO_LOG;
	values[COLUMN_LOG_ID] = Int64GetDatum((int64) usage->log);
	values[COLUMN_FILES] = Int64GetDatum(usage->files);
	values[COLUMN_BYTES] = Int64GetDatum(usage->bytes);
	tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
}

/* The function behind the view qlog_disk_usage. No lock is held while the directories are read. */
Datum
qlog_disk_usage_view(PG_FUNCTION_ARGS)
{
	QlogUsage  *usage;
	uint32		n;
	uint64	   *logs = NULL;
	uint32		nlogs = 0;

	qlog_admin_check(fcinfo, ROLE_PG_MONITOR);
	qlog_enter_read();
	InitMaterializedSRF(fcinfo, 0);

	/* A log that is not shared has the id of its queue. */
	if (qlog_asked(fcinfo) != NULL)
		logs = qlog_asked_queues(fcinfo, &nlogs);
	usage = qlog_usage_measure(logs, nlogs, &n);
	for (uint32 i = 0; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		disk_put_row((ReturnSetInfo *) fcinfo->resultinfo, &usage[i]);
	}
	return (Datum) 0;
}
