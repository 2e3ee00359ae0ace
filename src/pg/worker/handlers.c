/*
 * handlers.c
 *		The launcher of the processes that run handlers and schedules (pg/shared/board.h).
 *
 * It is part of the timer duty, so it runs only on a primary whose queues are recovered. It keeps the times of the
 * board, and starts a process for each crew that wants one. Work for a running process does not pass through here.
 * All that it knows is on the board, so the duty can move or restart.
 */
#include "pg/worker/duty.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/logicallauncher.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/catalog/mark.h"
#include "pg/shared/board.h"

#define START_US	(10 * USECS_PER_SEC)	/* after which a requested process is given up */
#define CLOCK_US	(10 * USECS_PER_SEC)	/* between looks at the wall clock, while a database is
											 * due later */

/* The setting, or less if the server cannot have so many workers beside qlog's own and those of logical replication. */
static int
handlers_limit(void)
{
	int			replication = (max_logical_replication_workers > 0) + qlog_board_subscription_workers();
	int			slots = max_worker_processes - qlog_process_limit() - replication;

	return Min(qlog_max_handler_workers, Max(slots, 1));
}

/* Put the marked databases on the board. Takes the state lock. */
static void
handlers_scan(void)
{
	List	   *databases;
	ListCell   *cell;
	int			missing = 0;

	qlog_lock_state();
	qlog_board->scan_at = PG_INT64_MAX;
	qlog_unlock_state();
	databases = qlog_mark_databases();
	foreach(cell, databases)
	{
		qlog_lock_state();
		if (qlog_crew_find(lfirst_oid(cell), InvalidOid) == NULL)
			qlog_database_changed(lfirst_oid(cell));
		missing += qlog_crew_find(lfirst_oid(cell), InvalidOid) == NULL;
		qlog_unlock_state();
	}
	list_free(databases);
	if (missing > 0)
		ereport(WARNING,
				(errmsg("qlog: there is no room for the handlers and schedules of %d databases", missing),
				 errhint("Raise \"qlog.state_memory\" and restart the server.")));
}

static bool
handlers_is_awaited(const QlogSlot *slot)
{
	return slot->state == QLOG_SLOT_STARTING && slot->pid == 0;
}

/* End the pauses that are over, and make databases due. The caller holds the state lock. */
static void
handlers_run_due(void)
{
	int64		now = qlog_monotonic();
	TimestampTz wall = GetCurrentTimestamp();
	dlist_mutable_iter iter;

	for (QlogSlot *slot = qlog_board->slots; slot < qlog_board->slots + max_worker_processes; slot++)
	{
		if (handlers_is_awaited(slot) && slot->since + START_US <= now)
			qlog_slot_release(slot, "the server could not start a process for it");
	}
	dlist_foreach_modify(iter, &qlog_board->paused)
	{
		QlogBoardHandler *handler = dlist_container(QlogBoardHandler, of_state, iter.cur);

		if (handler->hold.until <= now)
			qlog_board_resume(handler);
	}
	dlist_foreach_modify(iter, &qlog_board->crews)
	{
		QlogCrew   *crew = dlist_container(QlogCrew, of_all, iter.cur);

		if (crew->hold.until <= now)
			crew->hold.until = 0;
		if (crew->due_at <= wall)
			crew->nready = 1;
		qlog_crew_review(crew);
	}
}

/* Return the monotonic time at which handlers_run_due has more to do. The caller holds the state lock. */
static int64
handlers_next_time(void)
{
	int64		now = qlog_monotonic();
	TimestampTz wall = GetCurrentTimestamp();
	int64		next = qlog_board->scan_at;
	dlist_iter	iter;

	for (QlogSlot *slot = qlog_board->slots; slot < qlog_board->slots + max_worker_processes; slot++)
	{
		if (handlers_is_awaited(slot))
			next = Min(next, slot->since + START_US);
	}
	dlist_foreach(iter, &qlog_board->paused)
	{
		const QlogBoardHandler *handler = dlist_container(QlogBoardHandler, of_state, iter.cur);

		next = Min(next, handler->hold.until);
	}
	dlist_foreach(iter, &qlog_board->crews)
	{
		const QlogCrew *crew = dlist_container(QlogCrew, of_all, iter.cur);

		if (crew->hold.until != 0)
			next = Min(next, crew->hold.until);
		if (crew->due_at != DT_NOEND && crew->nready == 0)
			next = Min(next, now + Min(crew->due_at - wall, CLOCK_US));
	}
	return next;
}

static bool
handlers_mark_stands(const QlogCrew *database)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, database->marked_queue);

	return queue != NULL && queue->state != QC_QUEUE_DEAD && qlog_mark_is_set(&queue->options);
}

/*
 * Find a marked queue of the database, or else take the database off the board. The caller holds the state lock,
 * which is released meanwhile. Only the launcher removes a database, so the pointer stays valid.
 */
static void
handlers_find_mark(QlogCrew *database)
{
	uint32		changes = database->changes;
	uint64	   *ids;
	uint32		n;

	qlog_unlock_state();
	ids = qlog_mark_queues(database->database, &n);
	if (n > 0)
		database->marked_queue = ids[0];
	pfree(ids);
	qlog_lock_state();

	/* A queue that was marked during the search has counted as a change. */
	if (n == 0 && database->changes == changes)
		qlog_database_forget(database);
}

/* Return the first crew that wants a process and may have one, or NULL. The caller holds the state lock. */
static QlogCrew *
handlers_next_crew(void)
{
	dlist_iter	iter;

	dlist_foreach(iter, &qlog_board->wanting)
	{
		QlogCrew   *crew = dlist_container(QlogCrew, of_wanting, iter.cur);

		if (qlog_crew_has_room(crew))
			return crew;
	}
	return NULL;
}

/* Ask the postmaster for the process of a slot. No lock is held. */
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

/* Start a process for a crew. The caller holds the state lock, which is released meanwhile. */
static void
handlers_start(QlogCrew *crew)
{
	QlogSlot   *slot = qlog_board->slots;
	bool		handles = crew->role != InvalidOid;
	uint32		number = ++qlog_board->requests;
	bool		accepted;

	Assert(qlog_board->nprocesses < max_worker_processes);
	while (slot->state != QLOG_SLOT_FREE)
		slot++;
	*slot = (QlogSlot) {.state = QLOG_SLOT_STARTING, .number = number, .since = qlog_monotonic(), .crew = crew};
	dlist_push_tail(&crew->processes, &slot->of_crew);
	qlog_board->nprocesses++;
	qlog_board->nhandling += handles;
	qlog_unlock_state();
	accepted = handlers_request(handles ? "qlog handler" : "qlog scheduler", (int) (slot - qlog_board->slots), number);
	qlog_lock_state();
	qlog_board->no_slot = !accepted;

	/*
	 * After a refusal the crew keeps its place in the queue. A process that has ended already may
	 * have freed the crew.
	 */
	if (!accepted)
		qlog_slot_release(slot, NULL);
	else if (slot->number == number)
		qlog_crew_review(crew);
}

/* Start as many processes as are wanted and allowed. The caller holds the state lock. */
static void
handlers_start_all(void)
{
	QlogCrew   *crew;

	qlog_board->no_slot = false;
	while ((crew = handlers_next_crew()) != NULL)
	{
		if (crew->role == InvalidOid && !handlers_mark_stands(crew))
			handlers_find_mark(crew);
		else
			handlers_start(crew);
	}
}

/* Return the milliseconds until the next look, or -1. Whoever sets an earlier time wakes this process. */
static int64
handlers_time_left(void)
{
	int64		at = qlog_board->look_at;

	return qlog_board->limit == 0 || at == PG_INT64_MAX ? -1 : qlog_duty_left(at);
}

int64
qlog_launch_handlers(void)
{
	int			limit = handlers_limit();
	bool		lowered = limit < qlog_board->limit;
	int64		left = handlers_time_left();

	/*
	 * The postmaster wakes this process when it has freed the slot of a worker, so a refused
	 * request is repeated.
	 */
	if (left != 0 && limit == qlog_board->limit && !qlog_board->no_slot)
		return left;
	if (limit > 0 && qlog_monotonic() >= qlog_board->scan_at)
		handlers_scan();
	qlog_lock_state();
	qlog_board->limit = limit;

	/*
	 * While the time is 0, nobody asks for a look: this one is still to see what they have
	 * changed.
	 */
	qlog_board->look_at = 0;
	handlers_run_due();
	handlers_start_all();
	qlog_board->look_at = handlers_next_time();

	/* Idle processes must see whether they are in the way. */
	if (lowered || !dlist_is_empty(&qlog_board->wanting))
	{
		for (int i = 0; i < max_worker_processes; i++)
			qlog_slot_call(&qlog_board->slots[i]);
		qlog_board->look_at = Min(qlog_board->look_at, qlog_monotonic() + QLOG_BOARD_SLICE_US);
	}
	qlog_unlock_state();

	return handlers_time_left();
}
