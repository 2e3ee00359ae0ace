/*
 * scope.c
 *		Looking for the queues of a dump (scope.h).
 */
#include "pg/dump/scope.h"

#include "access/heapam.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/base/pause.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/acl.h"
#include "pg/catalog/extension.h"
#include "pg/catalog/list.h"
#include "pg/catalog/pgmq_table.h"
#include "pg/catalog/stored.h"
#include "pg/shared/gate.h"

#define POLL_MS 20

bool
qlog_scope_leaves_to_pgmq(const QlogQueue *queue, QlogName name)
{
	return qlog_has_pgmq_table(queue, name) && OidIsValid(qlog_extension_find(QLOG_EXTENSION_PGMQ));
}

bool
qlog_scope_may_read(const QlogQueue *queue, QlogName name)
{
	Oid			table;

	if (!qlog_scope_leaves_to_pgmq(queue, name))
		return qlog_acl_reads(queue);
	table = get_relname_relid(psprintf("q_%.*s", QLOG_NAME(name)), get_namespace_oid("pgmq", false));
	return pg_class_aclcheck(table, GetUserId(), ACL_SELECT) == ACLCHECK_OK;
}

/* Wait up to qlog.recovery_wait for the start, and return whether qlog serves. The gate's own wait would fail the dump. */
static bool
scope_await_start(void)
{
	int64		end = qlog_monotonic() + (int64) qlog_recovery_wait * 1000;

	while (!qlog_gate_is_ready() && pg_atomic_read_u32(&qlog_shared->gate) != QLOG_GATE_FOLLOWING)
	{
		if (qlog_shared->no_launcher || pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_FAILED || qlog_monotonic() >= end)
			return false;
		qlog_pause(POLL_MS, QLOG_PAUSE_INTERRUPTIBLE, QLOG_WAIT_EVENT("QlogRecovery"));
	}
	return !qlog_gate_is_ready() || qlog_gate_serves();
}

bool
qlog_scope_await_service(void)
{
	if (qlog_shared == NULL || !scope_await_start())
		return false;

	/* On a standby this waits for the follower, and keeps it from starting again meanwhile. */
	if (RecoveryInProgress())
		qlog_enter_read();
	return true;
}

/* QlogQueueFilter: is the queue in this database? */
static bool
scope_queue_is_here(const QcQueue *queue, const void *context)
{
	(void) context;
	return queue->database == MyDatabaseId;
}

bool
qlog_scope_has_live_queues(bool of_pgmq)
{
	uint32		n = 0;
	uint64	   *ids = qlog_shared != NULL && qlog_gate_is_ready() ? qlog_list_where(scope_queue_is_here, NULL, &n) : NULL;
	QlogListed	listed;

	for (uint32 i = 0; i < n; i++)
	{
		if (qlog_list_get(ids[i], &listed) && qlog_scope_leaves_to_pgmq(&listed.queue, listed.name) == of_pgmq)
			return true;
	}
	return false;
}

/* Is this row of qlog_dumped_queues that of a queue which may have messages to dump? */
static bool
scope_row_counts(Relation table, HeapTuple tuple, bool of_pgmq)
{
	QlogStored	row;
	QlogQueue	numbered = {.options.value[QC_OPT_NUMBERED] = 1};

	/* A row from another database has come with a template, and its queue has not been used since. */
	if (!qlog_stored_deform(table, tuple, &row) || row.database != MyDatabaseId)
		return false;
	return qlog_scope_leaves_to_pgmq(&numbered, row.name) == of_pgmq;
}

bool
qlog_scope_has_queues(bool of_pgmq)
{
	Relation	table = qlog_stored_open(AccessShareLock, NULL);
	TableScanDesc scan;
	HeapTuple	tuple;
	bool		is_found = false;

	/* Version 1.0 of the extension stores no definitions. */
	if (table == NULL)
		return true;
	scan = table_beginscan(table, GetActiveSnapshot(), 0, NULL QLOG_SINCE_19(0));
	while (!is_found && (tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
		is_found = scope_row_counts(table, tuple, of_pgmq);
	table_endscan(scan);
	table_close(table, AccessShareLock);
	return is_found;
}
