/*
 * restoring.c
 *		The life of a session's restore (restoring.h).
 */
#include "pg/dump/restoring.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

QlogRestore *qlog_restoring = NULL;

/* Never raises. */
static void
restoring_forget(void)
{
	QlogRestore *restore = qlog_restoring;

	if (restore == NULL)
		return;
	qlog_restoring = NULL;

	/* An exiting process closes its temporary files by itself. */
	if (!proc_exit_inprogress)
		qlog_spool_close(&restore->spool);
	MemoryContextDelete(restore->memory);
}

/* A rollback may have been that of a row. The restore then ends, because the row's queue would silently lack a message. */
static void
restoring_on_xact(XactEvent event, void *arg)
{
	(void) arg;
	if (qlog_restoring == NULL)
		return;
	if (event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE ||
		(event == XACT_EVENT_COMMIT && TransactionIdIsValid(qlog_restoring->ended_by)))
		restoring_forget();
}

/* The same for a subtransaction. After the last row, only a rollback of that row counts. */
static void
restoring_on_subxact(SubXactEvent event, SubTransactionId mine, SubTransactionId parent, void *arg)
{
	(void) mine;
	(void) parent;
	(void) arg;
	if (event == SUBXACT_EVENT_ABORT_SUB && !qlog_restoring_has_ended())
		restoring_forget();
}

void
qlog_restoring_begin(void)
{
	static bool is_registered = false;
	MemoryContext memory = AllocSetContextCreate(CurrentMemoryContext, "qlog restore", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(memory);
	HASHCTL		control = {.keysize = QLOG_NAME_MAX + 1, .entrysize = sizeof(QlogRestoredQueue), .hcxt = memory};
	QlogRestore *restore = palloc(sizeof(QlogRestore));

	if (!is_registered)
	{
		RegisterXactCallback(restoring_on_xact, NULL);
		RegisterSubXactCallback(restoring_on_subxact, NULL);
		is_registered = true;
	}
	*restore = (QlogRestore) {.memory = memory, .role = GetUserId()};
	restore->by_name = hash_create("qlog restored queues", 16, &control, HASH_ELEM | HASH_STRINGS | HASH_CONTEXT);
	qlog_spool_begin(&restore->spool);
	MemoryContextSwitchTo(caller);

	restoring_forget();
	MemoryContextSetParent(memory, TopMemoryContext);
	qlog_restoring = restore;
}

bool
qlog_restoring_has_ended(void)
{
	return qlog_restoring != NULL && TransactionIdIsCurrentTransactionId(qlog_restoring->ended_by);
}

QlogRestoredQueue *
qlog_restoring_find(QlogName name)
{
	return hash_search(qlog_restoring->by_name, pnstrdup(name.text, name.len), HASH_FIND, NULL);
}

QlogRestoredQueue *
qlog_restoring_enter(QlogName name)
{
	bool		is_known;
	QlogRestoredQueue *queue = hash_search(qlog_restoring->by_name, pnstrdup(name.text, name.len), HASH_ENTER, &is_known);
	MemoryContext caller;

	if (is_known)
		return queue;
	*queue = (QlogRestoredQueue) {.index = list_length(qlog_restoring->queues)};
	queue->name = (QlogName) {queue->string, name.len};
	memcpy(queue->string, name.text, name.len);
	caller = MemoryContextSwitchTo(qlog_restoring->memory);
	qlog_restoring->queues = lappend(qlog_restoring->queues, queue);
	MemoryContextSwitchTo(caller);
	return queue;
}

void
qlog_restoring_refuse(const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("cannot restore the dumped messages"),
			 errdetail_internal("%s", detail),
			 errhint("No message has been restored. Insert valid rows into qlog_dumped_messages in one session, "
					 "from the row \"begin\" to the row \"end\".")));
}
