/*
 * handlers.c
 *		The launcher of the processes that run handlers and schedules (pg/shared/registry.h).
 *
 * It is part of the timer duty, so it runs only on a primary whose queues are recovered. It keeps the times of the
 * registry, and starts a process for each pool that wants one. Work for a running process does not pass through here.
 * All that it knows is in the registry, so the duty can move or restart.
 *
 * A pool is the processes of one role in one database, and a slot is one process. The pool without
 * a role stands for the database, and runs its scheduler. A queue has the "task flag" if it has
 * handlers or schedules.
 */
#include "pg/worker/duty.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/logicallauncher.h"

#include "pg/base/ceiling.h"
#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/task_flag.h"
#include "pg/shared/registry.h"

#define START_US	(10 * USECS_PER_SEC)	/* after which a requested process is given up */
#define CLOCK_US	(10 * USECS_PER_SEC)	/* between looks at the wall clock, while a database is
											 * due later */

/*
 * Return how many processes may run handlers and schedules: qlog.max_handler_workers, or fewer if
 * max_worker_processes leaves less beside qlog's other workers and logical replication.
 */
static int
handlers_limit(void)
{
	int			replication_launcher = max_logical_replication_workers > 0 ? 1 : 0;
	int			replication = replication_launcher + qlog_registry_subscription_workers();
	int			slots = max_worker_processes - qlog_process_limit() - replication;

	return Min(qlog_max_handler_workers, Max(slots, 1));
}

/*
 * Search all queues for the task flag, and add their databases to the registry. This runs after a
 * start, and again later if the registry was full. Takes the state lock.
 */
static void
handlers_scan(void)
{
	List	   *databases;
	ListCell   *cell;
	int			missing = 0;

	/* No further scan is planned, unless qlog_database_changed finds the registry full. */
	qlog_lock_state();
	qlog_registry->scan_at = PG_INT64_MAX;
	qlog_unlock_state();
	databases = qlog_task_flag_databases();
	foreach(cell, databases)
	{
		qlog_lock_state();
		if (qlog_pool_find(lfirst_oid(cell), InvalidOid) == NULL)
			qlog_database_changed(lfirst_oid(cell));

		/* That has added the database, unless the registry is full. */
		if (qlog_pool_find(lfirst_oid(cell), InvalidOid) == NULL)
			missing++;
		qlog_unlock_state();
	}
	list_free(databases);
	if (missing > 0)
		ereport(WARNING,
				(errmsg("qlog: there is no room for the handlers and schedules of %d databases", missing),
				 errhint("Raise \"qlog.state_memory\" and restart the server.%s", qlog_ceiling_reminder())));
}

/* Has a process been requested for this slot, and not yet attached to it? */
static bool
handlers_is_awaited(const QlogSlot *slot)
{
	return slot->state == QLOG_SLOT_STARTING && slot->pid == 0;
}

/*
 * Act on the times that have passed: give up on processes that have not started, end the pauses of
 * handlers and pools, and wake the schedulers that are due. The caller holds the state lock.
 */
static void
handlers_run_due(void)
{
	int64		now = qlog_monotonic();
	TimestampTz wall = GetCurrentTimestamp();
	dlist_mutable_iter iter;

	for (QlogSlot *slot = qlog_registry->slots; slot < qlog_registry->slots + max_worker_processes; slot++)
	{
		if (handlers_is_awaited(slot) && slot->since + START_US <= now)
			qlog_slot_release(slot, "the server could not start a process for it");
	}
	dlist_foreach_modify(iter, &qlog_registry->paused)
	{
		QlogRegistryHandler *handler = dlist_container(QlogRegistryHandler, of_state, iter.cur);

		if (handler->backoff.until <= now)
			qlog_registry_resume(handler);
	}
	dlist_foreach_modify(iter, &qlog_registry->pools)
	{
		QlogPool   *pool = dlist_container(QlogPool, of_all, iter.cur);

		/* End the pool's pause if it is over. For a scheduler, nready = 1 means that it is due. */
		if (pool->backoff.until <= now)
			pool->backoff.until = 0;
		if (pool->due_at <= wall)
			pool->nready = 1;
		qlog_pool_review(pool);
	}
}

/* Return the monotonic time at which handlers_run_due has more to do. The caller holds the state lock. */
static int64
handlers_next_time(void)
{
	int64		now = qlog_monotonic();
	TimestampTz wall = GetCurrentTimestamp();
	int64		next = qlog_registry->scan_at;
	dlist_iter	iter;

	for (QlogSlot *slot = qlog_registry->slots; slot < qlog_registry->slots + max_worker_processes; slot++)
	{
		if (handlers_is_awaited(slot))
			next = Min(next, slot->since + START_US);
	}
	dlist_foreach(iter, &qlog_registry->paused)
	{
		const QlogRegistryHandler *handler = dlist_container(QlogRegistryHandler, of_state, iter.cur);

		next = Min(next, handler->backoff.until);
	}
	dlist_foreach(iter, &qlog_registry->pools)
	{
		const QlogPool *pool = dlist_container(QlogPool, of_all, iter.cur);

		if (pool->backoff.until != 0)
			next = Min(next, pool->backoff.until);

		/*
		 * A scheduler that is not due yet has a wall-clock time. That clock may jump, so look
		 * again after CLOCK_US at the latest.
		 */
		if (pool->due_at != DT_NOEND && pool->nready == 0)
			next = Min(next, now + Min(pool->due_at - wall, CLOCK_US));
	}
	return next;
}

/*
 * Does the queue that handlers_find_flag last found for this database still exist, and have the
 * task flag?
 */
static bool
handlers_flag_stands(const QlogPool *database)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, database->flagged_queue);

	return queue != NULL && queue->state != QC_QUEUE_DEAD && qlog_task_flag_is_set(&queue->options);
}

/*
 * Search for a queue of the database that has the task flag, and remember it in flagged_queue. If
 * there is none, the database needs no scheduler, and is removed from the registry.
 *
 * The caller holds the state lock, which is released during the search. Only the launcher removes
 * a database, so the pointer stays valid meanwhile.
 */
static void
handlers_find_flag(QlogPool *database)
{
	uint32		changes = database->changes;
	uint64	   *ids;
	uint32		n;

	qlog_unlock_state();
	ids = qlog_task_flag_queues(database->database, &n);
	if (n > 0)
		database->flagged_queue = ids[0];
	pfree(ids);
	qlog_lock_state();

	/*
	 * If `changes` has advanced, a queue may have got the flag during the search, or a session has
	 * announced qlog_jobs.
	 */
	if (n == 0 && database->changes == changes)
		qlog_database_forget(database);
}

/* Return the first pool that wants a process and may have one, or NULL. The caller holds the state lock. */
static QlogPool *
handlers_next_pool(void)
{
	dlist_iter	iter;

	dlist_foreach(iter, &qlog_registry->wanting)
	{
		QlogPool   *pool = dlist_container(QlogPool, of_wanting, iter.cur);

		if (qlog_pool_has_room(pool))
			return pool;
	}
	return NULL;
}

/*
 * Ask the postmaster to start a background worker for the slot with this index. `number`
 * identifies the request, so that the worker can check that the slot is still its own. Returns
 * false if the postmaster has no free worker slot. No lock is held.
 */
static bool
handlers_request(const char *name, int index, uint32 number)
{
	BackgroundWorker worker = {.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
		.bgw_start_time = BgWorkerStart_RecoveryFinished, .bgw_restart_time = BGW_NEVER_RESTART,
		.bgw_main_arg = Int32GetDatum(index), .bgw_notify_pid = MyProcPid};

	strlcpy(worker.bgw_library_name, "qlog", sizeof(worker.bgw_library_name));
	strlcpy(worker.bgw_function_name, "qlog_handler_main", sizeof(worker.bgw_function_name));
	strlcpy(worker.bgw_name, name, sizeof(worker.bgw_name));
	strlcpy(worker.bgw_type, name, sizeof(worker.bgw_type));
	memcpy(worker.bgw_extra, &number, sizeof(number));
	return RegisterDynamicBackgroundWorker(&worker, NULL);
}

/* Start a process for a pool. The caller holds the state lock, which is released meanwhile. */
static void
handlers_start(QlogPool *pool)
{
	QlogSlot   *slot = qlog_registry->slots;
	bool		handles = pool->role != InvalidOid;
	uint32		number = ++qlog_registry->requests;
	bool		accepted;

	Assert(qlog_registry->nprocesses < max_worker_processes);

	/* Take a free slot, and count the process from now on. */
	while (slot->state != QLOG_SLOT_FREE)
		slot++;
	*slot = (QlogSlot) {.state = QLOG_SLOT_STARTING, .number = number, .since = qlog_monotonic(), .pool = pool};
	dlist_push_tail(&pool->processes, &slot->of_pool);
	qlog_registry->nprocesses++;
	if (handles)
		qlog_registry->nhandling++;

	/* Ask the postmaster, without the lock. */
	qlog_unlock_state();
	accepted = handlers_request(handles ? "qlog handler" : "qlog scheduler", (int) (slot - qlog_registry->slots), number);
	qlog_lock_state();
	qlog_registry->no_slot = !accepted;

	/*
	 * After a refusal, free the slot. The pool keeps its place among those that wait. Otherwise
	 * review the pool, but only if the slot still has our request: a process that has exited
	 * already may have freed the pool.
	 */
	if (!accepted)
		qlog_slot_release(slot, NULL);
	else if (slot->number == number)
		qlog_pool_review(pool);
}

/* Start as many processes as are wanted and allowed. The caller holds the state lock. */
static void
handlers_start_all(void)
{
	QlogPool   *pool;

	qlog_registry->no_slot = false;
	while ((pool = handlers_next_pool()) != NULL)
	{
		/* A database gets a process only while it has qlog_jobs, or a queue with the task flag. */
		if (pool->role == InvalidOid && !pool->has_jobs && !handlers_flag_stands(pool))
			handlers_find_flag(pool);
		else
			handlers_start(pool);
	}
}

/*
 * Return the milliseconds until the launcher must run again, or -1 if nothing is planned. Whoever
 * sets an earlier time wakes this process.
 */
static int64
handlers_time_left(void)
{
	int64		at = qlog_registry->look_at;

	if (qlog_registry->limit == 0 || at == PG_INT64_MAX)
		return -1;
	return qlog_duty_left(at);
}

/*
 * One round of the launcher: end the pauses that are over, and start the processes that pools are
 * waiting for. Returns the milliseconds until the next round, or -1 if none is planned.
 */
int64
qlog_launch_handlers(void)
{
	int			limit = handlers_limit();
	bool		lowered = limit < qlog_registry->limit;
	int64		left = handlers_time_left();

	/*
	 * Do nothing unless a round is due, the limit has changed, or the last request was refused. A
	 * refused request is repeated at each wake-up, because the postmaster wakes this process when
	 * it has freed the slot of a worker.
	 */
	if (left != 0 && limit == qlog_registry->limit && !qlog_registry->no_slot)
		return left;
	if (limit > 0 && qlog_monotonic() >= qlog_registry->scan_at)
		handlers_scan();
	qlog_lock_state();
	qlog_registry->limit = limit;

	/*
	 * Do the work, and plan the next round. While look_at is 0, qlog_registry_look_at does not
	 * wake the launcher again, which is right because this round is still going to see all
	 * changes.
	 */
	qlog_registry->look_at = 0;
	handlers_run_due();
	handlers_start_all();
	qlog_registry->look_at = handlers_next_time();

	/*
	 * If the limit was lowered or pools still wait, wake the idle processes, so that each checks
	 * whether it should exit to make room. Then look again soon.
	 */
	if (lowered || !dlist_is_empty(&qlog_registry->wanting))
	{
		for (int i = 0; i < max_worker_processes; i++)
			qlog_slot_call(&qlog_registry->slots[i]);
		qlog_registry->look_at = Min(qlog_registry->look_at, qlog_monotonic() + QLOG_REGISTRY_SLICE_US);
	}
	qlog_unlock_state();

	return handlers_time_left();
}
