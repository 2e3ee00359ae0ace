/*
 * process.c
 *		A background process of a pool (pg/shared/registry.h): it connects, runs handlers, and leaves.
 *
 * A process for handlers connects as their owner, so it has no stronger role to which a function could return.
 * An error that reaches this file ends the process. Its text becomes the reason why the work is held.
 *
 * A process has the settings with which it has connected, and whatever its jobs have left in other extensions. Either
 * may be why a handler is held or keeps failing, so such a process leaves, and the launcher starts a new one.
 *
 * A pool is the set of processes for one role in one database, and a slot is a process's entry in
 * the shared registry. The pool without a role runs the database's schedules instead of handlers.
 * A handler is "held" while it cannot run at all, for example because its function is missing. A
 * conflict is an error such as a deadlock, for which a message is at first retried at no cost
 * (batch.c).
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/pmsignal.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/hsearch.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"
#include "pg/handler/call.h"
#include "pg/handler/database.h"
#include "pg/handler/subscriptions.h"
#include "pg/handler/transaction.h"
#include "pg/shared/upkeep_call.h"
#include "pg/shared/wait.h"

#define IDLE_US (2 * USECS_PER_SEC) /* a process exits after so long without work */
#define SHOWN_US (5 * USECS_PER_SEC)	/* so long, a missing schema is shown; its message comes
										 * again sooner */
#define FRESH_US USECS_PER_SEC	/* so long, a process is not replaced on a mere suspicion */

PGDLLEXPORT void qlog_handler_main(Datum arg);

/* The names of a handler. */
typedef struct Names
{
	uint16		queue_len;		/* 0 if the queue is gone */
	uint16		group_len;
	char		queue[QLOG_NAME_MAX];
	char		group[QLOG_NAME_MAX];
} Names;

/* A handler that this process has opened. Its place in the registry may since have gone to another. */
typedef struct Opened
{
	const QlogRegistryHandler *key;
	Names		names;
	QlogHandler *handler;
} Opened;

static QlogSlot *slot;
static HTAB *opened_handlers;
static emit_log_hook_type previous_hook;
static char earlier_failure[QLOG_REGISTRY_TEXT_MAX];	/* of the pool's last process */
static char failure[QLOG_REGISTRY_TEXT_MAX];
static bool database_is_closed; /* it is gone, or allows no connections */
static uint32 changes_at_start; /* QlogPool.changes, which rises if a session announces qlog_jobs */

/* Why the handler that is running has been held so far, or "". It is copied from the registry. */
static char held_for[QLOG_REGISTRY_TEXT_MAX];

/*
 * The emit_log_hook: keep the text of each error in `failure`. If the error ends the process,
 * process_on_exit() passes the text on to the registry.
 */
static void
process_note_error(ErrorData *error)
{
	if (error->elevel >= ERROR && error->message != NULL)
	{
		bool		refused_at_start = error->elevel <= FATAL && slot->state == QLOG_SLOT_STARTING;
		bool		already_logged;

		strlcpy(failure, error->message, sizeof(failure));
		already_logged = strcmp(failure, earlier_failure) == 0;
		database_is_closed = refused_at_start &&
			(error->sqlerrcode == ERRCODE_UNDEFINED_DATABASE || error->sqlerrcode == ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE);

		/*
		 * If the process cannot connect, for the same reason as its predecessor, exit before the
		 * error is logged again. Exit code 0 also keeps the postmaster from logging the exit.
		 */
		if (refused_at_start && already_logged && !proc_exit_inprogress)
			proc_exit(0);
	}
	if (previous_hook != NULL)
		previous_hook(error);
}

/*
 * Free this process's slot in the registry, and pass on its last error. This runs after the last
 * transaction has ended, and when the process is no longer counted in its database.
 */
static void
process_on_exit(int code, Datum arg)
{
	(void) code;
	(void) arg;
	if (qlog_call_exit_reason() != NULL)
		strlcpy(failure, qlog_call_exit_reason(), sizeof(failure));
	qlog_lock_state();
	if (database_is_closed && slot->pool->changes == changes_at_start)
		qlog_upkeep_give_up(slot->pool->database);
	qlog_slot_release(slot, failure[0] != '\0' ? failure : "its process has ended");
	qlog_unlock_state();
	emit_log_hook = previous_hook;
}

/*
 * Take the registry slot with this index, which the launcher has prepared for this process.
 * Returns false if the launcher has given up waiting for the process.
 */
static bool
process_attach(int index)
{
	uint32		number;
	bool		expected;

	/* The launcher numbers its requests, because the slot may have gone to a later one. */
	memcpy(&number, MyBgworkerEntry->bgw_extra, sizeof(number));
	slot = &qlog_registry->slots[index];
	qlog_lock_state();
	expected = slot->state == QLOG_SLOT_STARTING && slot->number == number;
	if (expected)
	{
		slot->pid = MyProcPid;
		slot->waiter = qlog_waiter(0);
		changes_at_start = slot->pool->changes;
		strlcpy(earlier_failure, slot->pool->backoff.reason, sizeof(earlier_failure));
	}
	qlog_unlock_state();
	return expected;
}

/*
 * Connect to the pool's database as the pool's role, and mark the slot as ready for work. A pool
 * whose role is InvalidOid is the database's scheduler, which connects as the superuser.
 */
static void
process_connect(void)
{
	QlogPool   *pool = slot->pool;

	/*
	 * A database is locked while it is copied or moved. Do not wait long for it, because another
	 * database could use this slot meanwhile. The process has no user yet, so the role that sets
	 * the timeout must be named.
	 */
	(void) set_config_option_ext("lock_timeout", "1s", PGC_USERSET, PGC_S_SESSION, BOOTSTRAP_SUPERUSERID,
								 GUC_ACTION_SET, true, 0, false);
	BackgroundWorkerInitializeConnectionByOid(pool->database, pool->role, 0);

	/*
	 * Load the session's preload libraries. PostgreSQL skips them in a background worker, but one
	 * of them may restrict or audit what the role does.
	 */
	if (pool->role != InvalidOid)
	{
		StartTransactionCommand();
		process_session_preload_libraries();
		CommitTransactionCommand();
	}
	SetConfigOption("lock_timeout", NULL, PGC_USERSET, PGC_S_SESSION);

	/* ALTER DATABASE or ALTER ROLE may have chosen another role for new sessions. */
	SetConfigOption("role", "none", PGC_SUSET, PGC_S_OVERRIDE);
	if (pool->role == InvalidOid)
		qlog_database_begin();

	/* Report that we are ready. A pool of handlers forgets its earlier failures to connect. */
	qlog_lock_state();
	slot->state = QLOG_SLOT_CALLED;
	slot->since = qlog_monotonic();
	if (pool->role != InvalidOid)
		pool->backoff = (QlogBackoff) {0};
	qlog_unlock_state();
}

/* Would the other pool get a process if this one left? */
static bool
process_is_in_the_way(const QlogPool *other)
{
	return other != slot->pool && !qlog_pool_has_room(other) && qlog_pool_has_room_without(other, slot);
}

/*
 * Must this process exit, because there are too many processes or another pool needs its place? In
 * the second case that pool is moved to the front of the launcher's list, so that it gets the
 * place. The caller holds the state lock.
 */
static bool
process_must_yield(int64 now)
{
	bool		runs_handlers = slot->pool->role != InvalidOid;
	int			staying = qlog_registry->nprocesses - qlog_registry->nleaving;
	int			staying_for_handlers = qlog_registry->nhandling - qlog_registry->nleaving;
	dlist_iter	iter;

	/* Exit if there are more processes than allowed, in total or for handlers. */
	if (staying > qlog_registry->limit)
		return true;
	if (runs_handlers && staying_for_handlers > qlog_registry_handling_max())
		return true;

	/* While some pool has no process, a pool with several must leave one place free. */
	if (runs_handlers && qlog_slot_takes_spare_place(slot))
		return true;

	/* One process leaves at a time, or all would leave for the same pool. */
	if (qlog_registry->nleaving > 0)
		return false;

	/* Of the pools that wait for a process, consider the first that our exit would help. */
	dlist_foreach(iter, &qlog_registry->wanting)
	{
		QlogPool   *other = dlist_container(QlogPool, of_wanting, iter.cur);
		bool		starves = now - other->wants_since >= QLOG_REGISTRY_SLICE_US;
		bool		yields;

		if (!process_is_in_the_way(other))
			continue;

		/*
		 * The other pool starves once it has waited for a time slice. If our pool has no work,
		 * yield to a pool that starves or has no process. Otherwise yield only to one that
		 * starves, and only after this process has had a time slice itself.
		 */
		if (slot->pool->nready == 0)
			yields = starves || dlist_is_empty(&other->processes);
		else
			yields = starves && now - slot->since >= QLOG_REGISTRY_SLICE_US;
		if (yields)
			dlist_move_head(&qlog_registry->wanting, &other->of_wanting);
		return yields;
	}
	return false;
}

/*
 * Should this process exit, because a new one might succeed where its last transaction has failed?
 * It always should if a job was handed back for a new process. If the handler is only held or
 * keeps failing, the process must be FRESH_US old, so that a lasting failure does not restart
 * processes in a tight loop.
 */
static bool
process_is_stale(const QlogHandlerResult *result, int64 now)
{
	bool		is_suspect = result->end == QLOG_HANDLER_HELD || result->end == QLOG_HANDLER_MISSING_SCHEMA || result->keeps_failing;

	return result->needs_new_process || (is_suspect && now - slot->since >= FRESH_US);
}

/*
 * Record the result of a transaction in the registry entry of its handler, pause the handler if it
 * cannot go on at once, and detach this process from it. The caller holds the state lock.
 */
static void
process_report(const QlogHandlerResult *result, int64 now)
{
	QlogRegistryHandler *handler = slot->handler;
	bool		held = result->end == QLOG_HANDLER_HELD || result->end == QLOG_HANDLER_GONE;
	bool		misses_schema = result->end == QLOG_HANDLER_MISSING_SCHEMA;

	handler->done += result->done;
	handler->failed += result->failed;
	if (!held && !misses_schema && result->text[0] != '\0')
		strlcpy(handler->last_error, result->text, sizeof(handler->last_error));

	/*
	 * A held handler is tried again after a growing pause. So is one that has gone, until it is
	 * removed from the registry or given to another pool. A missing schema is shown as a hold, but
	 * only its message waits. That message may be deleted, so the reason expires.
	 */
	if (held)
		qlog_backoff_begin(&handler->backoff, result->end == QLOG_HANDLER_HELD ? result->text : "");
	else
	{
		handler->backoff.pause_ms = 0;
		strlcpy(handler->backoff.reason, misses_schema ? result->text : "", sizeof(handler->backoff.reason));
		handler->backoff.shown_until = now + SHOWN_US;
	}
	if (result->end == QLOG_HANDLER_TRANSIENT_FAILURE)
		handler->backoff.until = qlog_monotonic() + result->pause_ms * INT64CONST(1000);

	/* The handler may have left this pool during the transaction. */
	if (handler->pool == slot->pool && (held || result->end == QLOG_HANDLER_TRANSIENT_FAILURE))
		qlog_registry_pause(handler);

	/* The registry limits a handler to one process while it has many conflicts. */
	if (result->end == QLOG_HANDLER_CONFLICT)
		qlog_registry_note_conflict(slot, result->is_first_conflict, now);
	else if (result->done > 0)
		qlog_registry_note_success(handler);
	qlog_registry_give_back(slot, now);
}

/*
 * Copy from shared memory what the next transaction needs to know of the slot's handler: its queue
 * and group into *names, and the variable held_for. names->queue_len is 0 if the
 * queue has been dropped. The caller holds the state lock.
 */
static void
process_copy_names(Names *names)
{
	const QlogRegistryHandler *handler = slot->handler;
	const QcQueue *queue = qc_queue_by_id(qlog_state, handler->queue);

	strlcpy(held_for, handler->backoff.reason, sizeof(held_for));
	memset(names, 0, sizeof(*names));
	names->group_len = handler->group_len;
	memcpy(names->group, handler->group, handler->group_len);
	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		return;
	names->queue_len = queue->name_len;
	memcpy(names->queue, qc_name_at(qlog_state, queue->name), queue->name_len);
}

/*
 * Choose what this process does next, and return its new state: QLOG_SLOT_BUSY to work,
 * QLOG_SLOT_IDLE to sleep, or QLOG_SLOT_LEAVING to exit. If a handler is to run, slot->handler and
 * *names are set. `idle_too_long` says that the process should exit unless there is work.
 *
 * If the process has just run a handler, `last` is the result of that transaction, and is reported
 * first. The state lock is taken only once for both, so a busy handler passes from one transaction
 * to the next without waking anybody.
 */
static QlogSlotState
process_choose(const QlogHandlerResult *last, int64 now, bool idle_too_long, Names *names)
{
	QlogPool   *pool = slot->pool;
	bool		is_stale = slot->handler != NULL && process_is_stale(last, now);
	QlogSlotState chosen;

	qlog_lock_state();
	slot->state = QLOG_SLOT_CALLED;
	if (slot->handler != NULL)
		process_report(last, now);
	qc_wait_end(qlog_state, slot->waiter);

	/* pool->nready is the number of handlers that have work, or 1 if the schedules are due. */
	if (is_stale || process_must_yield(now) || (idle_too_long && pool->nready == 0))
		chosen = QLOG_SLOT_LEAVING;
	else if (pool->nready > 0)
		chosen = QLOG_SLOT_BUSY;
	else
		chosen = QLOG_SLOT_IDLE;
	slot->state = chosen;
	if (chosen == QLOG_SLOT_LEAVING)
		qlog_registry->nleaving++;

	/*
	 * The first processes of the list are woken first. Keeping the busy ones there lets those that
	 * are not needed stay idle and exit.
	 */
	if (chosen == QLOG_SLOT_BUSY)
		dlist_move_head(&pool->processes, &slot->of_pool);

	/* Take a handler that has work. Otherwise let the pool adjust to our new state. */
	if (chosen == QLOG_SLOT_BUSY && pool->role != InvalidOid)
	{
		qlog_registry_take(slot, now);
		process_copy_names(names);
	}
	else
		qlog_pool_review(pool);
	qlog_unlock_state();
	return chosen;
}

/*
 * Run one transaction of the slot's handler, and fill in *result. The process caches its
 * QlogHandler for each entry of the registry, and opens one on first use.
 */
static void
process_run_transaction(const Names *names, QlogHandlerResult *result)
{
	HASHCTL		sizes = {.keysize = sizeof(QlogRegistryHandler *), .entrysize = sizeof(Opened)};
	Opened	   *opened;
	bool		found;

	/* This result stays if the queue has been dropped. */
	*result = (QlogHandlerResult) {.end = QLOG_HANDLER_GONE};
	if (names->queue_len == 0)
		return;
	if (opened_handlers == NULL)
		opened_handlers = hash_create("qlog handlers", 16, &sizes, HASH_ELEM | HASH_BLOBS);
	opened = hash_search(opened_handlers, &slot->handler, HASH_ENTER, &found);

	/* The names differ after a rename, or if another handler has got this place in the registry. */
	if (!found || memcmp(&opened->names, names, sizeof(*names)) != 0)
	{
		if (found)
			qlog_handler_close(opened->handler);
		opened->names = *names;
		opened->handler = qlog_handler_open((QlogName) {names->queue, names->queue_len}, (QlogName) {names->group, names->group_len});
	}
	qlog_handler_transaction(opened->handler, held_for, result);
}

/*
 * Handle pending signals between two transactions. A query cancel is discarded, because it is too
 * late for the last transaction and not meant for the next.
 */
static void
process_serve_signals(void)
{
	QueryCancelPending = false;
	CHECK_FOR_INTERRUPTS();
	if (!PostmasterIsAlive())
		proc_exit(1);
	if (ConfigReloadPending)
	{
		ConfigReloadPending = false;
		ProcessConfigFile(PGC_SIGHUP);
	}
}

/* Show the process as idle, and wait until its latch is set or the timeout has passed. */
static void
process_sleep(int64 timeout_us)
{
	pgstat_report_activity(STATE_IDLE, NULL);
	(void) pgstat_report_stat(false);
	(void) WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, timeout_us / 1000 + 1, QLOG_WAIT_EVENT("QlogHandlerMain"));
	ResetLatch(MyLatch);
}

/*
 * The main loop: run transactions of handlers, or passes of the scheduler, until process_choose
 * says to exit.
 */
static void
process_work(void)
{
	int64		worked_at = qlog_monotonic();
	QlogSlotState state = QLOG_SLOT_CALLED;
	QlogHandlerResult result = {0};
	Names		names;

	while (state != QLOG_SLOT_LEAVING)
	{
		int64		now;

		qlog_subscriptions_count();
		now = qlog_monotonic();
		if (state == QLOG_SLOT_BUSY)
			worked_at = now;
		state = process_choose(&result, now, now - worked_at >= IDLE_US, &names);
		if (state == QLOG_SLOT_IDLE)
			process_sleep(worked_at + IDLE_US - now);
		process_serve_signals();
		if (state != QLOG_SLOT_BUSY)
			continue;

		/* Only the scheduler's process is busy without a handler. */
		if (slot->handler != NULL)
			process_run_transaction(&names, &result);
		else
			qlog_database_pass(slot->pool);

		/* Forget any error that we have survived, so that a later exit is not blamed on it. */
		failure[0] = '\0';
		(void) pgstat_report_stat(false);
	}
}

/*
 * The entry point of a background worker for handlers or schedules. `arg` is the index of its slot
 * in the registry.
 */
void
qlog_handler_main(Datum arg)
{
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	pqsignal(SIGTERM, die);
	if (!process_attach(DatumGetInt32(arg)))
		proc_exit(0);
	on_shmem_exit(process_on_exit, 0);
	previous_hook = emit_log_hook;
	emit_log_hook = process_note_error;
	BackgroundWorkerUnblockSignals();
	process_connect();
	qlog_subscriptions_watch();
	process_work();
	if (slot->pool->role == InvalidOid)
		qlog_database_end(slot->pool);
	proc_exit(0);
}
