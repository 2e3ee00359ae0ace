/*
 * board.c
 *		The handlers, crews and databases in shared memory, and how work finds a process.
 */
#include "pg/shared/board.h"

#include "miscadmin.h"
#include "replication/logicallauncher.h"
#include "storage/shmem.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"

#include "core/state/wait.h"

#define PAUSE_MIN_MS	100
#define PAUSE_MAX_MS	5000

/* A handler that has hung is not kept behind the others of its crew for longer than this. */
#define LEAD_MAX_US		(10 * USECS_PER_SEC)

/* A success counts -1. So the contention rises if more than about one in four messages meets a conflict. */
#define CONTENTION_STEP 4
#define CONTENTION_HIGH 8
#define CONTENTION_MAX	16

/* A handler with high contention has one worker for the time of so many turns, within these bounds. */
#define SERIAL_TURNS	32
#define SERIAL_MIN_US	INT64CONST(50000)
#define SERIAL_MAX_US	(5 * USECS_PER_SEC)

QlogBoard  *qlog_board = NULL;

static QlogBoardHandler *all_handlers;
static QlogCrew *all_crews;

void
qlog_board_look_at(int64 at)
{
	Assert(qlog_holds_state_exclusive());
	if (at >= qlog_board->look_at)
		return;
	qlog_board->look_at = at;

	/* The launcher is part of the timer duty. */
	qlog_state->alarm = 1;
}

void
qlog_hold_begin(QlogHold *hold, const char *reason)
{
	hold->pause_ms = Min(Max(2 * hold->pause_ms, PAUSE_MIN_MS), PAUSE_MAX_MS);
	hold->until = qlog_monotonic() + hold->pause_ms * INT64CONST(1000);
	strlcpy(hold->reason, reason, sizeof(hold->reason));
	qlog_board_look_at(hold->until);
}

/* Each subscription has a worker that applies changes, and others that copy its tables at any time. */
int
qlog_board_subscription_workers(void)
{
	int64		wanted = (int64) qlog_board->nsubscriptions * (1 + max_sync_workers_per_subscription);

	return (int) Min(wanted, max_logical_replication_workers);
}

/* ---- crews ---- */

/* The order of QlogCrew.ready, whose greatest element comes first. */
static int
board_compare_ready(const pairingheap_node *a_node, const pairingheap_node *b_node, void *arg)
{
	const QlogBoardHandler *a = pairingheap_const_container(QlogBoardHandler, of_ready, a_node);
	const QlogBoardHandler *b = pairingheap_const_container(QlogBoardHandler, of_ready, b_node);

	(void) arg;
	if (a->used_us != b->used_us)
		return a->used_us < b->used_us ? 1 : -1;
	return (a->ready_since < b->ready_since) - (a->ready_since > b->ready_since);
}

static dlist_head *
board_crew_bucket(Oid database, Oid role)
{
	return &qlog_board->crew_buckets[qc_hash_id((uint64) database << 32 | role) % QLOG_BOARD_BUCKETS];
}

bool
qlog_crew_may_exist(Oid database, Oid role)
{
	return !dlist_is_empty(board_crew_bucket(database, role));
}

QlogCrew *
qlog_crew_find(Oid database, Oid role)
{
	dlist_iter	iter;

	Assert(qlog_holds_state());
	dlist_foreach(iter, board_crew_bucket(database, role))
	{
		QlogCrew   *crew = dlist_container(QlogCrew, of_bucket, iter.cur);

		if (crew->database == database && crew->role == role)
			return crew;
	}
	return NULL;
}

/* Find or add a crew. Returns NULL if there is no room. */
static QlogCrew *
board_get_crew(Oid database, Oid role)
{
	QlogCrew   *crew = qlog_crew_find(database, role);

	if (crew != NULL)
		return crew;
	if (!dlist_is_empty(&qlog_board->free_crews))
		crew = dlist_container(QlogCrew, of_bucket, dlist_pop_head_node(&qlog_board->free_crews));
	else if (qlog_board->used_crews < qlog_max_handlers())
		crew = &all_crews[qlog_board->used_crews++];
	else
		return NULL;
	*crew = (QlogCrew) {.database = database, .role = role, .due_at = DT_NOEND};
	crew->ready.ph_compare = board_compare_ready;
	dlist_push_head(board_crew_bucket(database, role), &crew->of_bucket);
	dlist_push_tail(&qlog_board->crews, &crew->of_all);
	return crew;
}

static void
board_stop_wanting(QlogCrew *crew)
{
	if (crew->wants)
		dlist_delete(&crew->of_wanting);
	crew->wants = false;
}

static void
board_free_crew(QlogCrew *crew)
{
	Assert(dlist_is_empty(&crew->processes));
	board_stop_wanting(crew);
	dlist_delete(&crew->of_all);
	dlist_delete(&crew->of_bucket);
	dlist_push_head(&qlog_board->free_crews, &crew->of_bucket);
}

/*
 * May a crew have another process, beside so many that run handlers? While some crew has no process, the last place
 * is kept for a crew's first one. So the handlers of one crew cannot stop the others, even if they hang.
 */
static bool
board_has_place(const QlogCrew *crew, int nhandling, bool any_unserved)
{
	int			kept = any_unserved && !crew->is_unserved ? 1 : 0;

	return crew->role == InvalidOid || nhandling + kept < qlog_board_handling_max();
}

bool
qlog_crew_has_room(const QlogCrew *crew)
{
	if (qlog_board->no_slot || qlog_board->nprocesses >= qlog_board->limit)
		return false;
	return board_has_place(crew, qlog_board->nhandling, qlog_board->nunserved > 0);
}

/* Does the crew keep a process if this one leaves? */
static bool
board_has_colleague(const QlogSlot *slot)
{
	dlist_iter	iter;

	dlist_foreach(iter, &slot->crew->processes)
	{
		const QlogSlot *other = dlist_container(QlogSlot, of_crew, iter.cur);

		if (other != slot && other->state != QLOG_SLOT_LEAVING)
			return true;
	}
	return false;
}

bool
qlog_crew_has_room_without(const QlogCrew *crew, const QlogSlot *leaving)
{
	bool		handles = leaving->crew->role != InvalidOid;
	bool		leaves_unserved = leaving->crew->nworkers > 0 && !board_has_colleague(leaving);

	return board_has_place(crew, qlog_board->nhandling - handles, qlog_board->nunserved > 0 || leaves_unserved);
}

bool
qlog_slot_takes_spare_place(const QlogSlot *slot)
{
	bool		is_full = qlog_board->nhandling - qlog_board->nleaving >= qlog_board_handling_max();

	return is_full && qlog_board->nunserved > 0 && board_has_colleague(slot);
}

void
qlog_slot_call(QlogSlot *slot)
{
	if (slot->state != QLOG_SLOT_IDLE)
		return;
	slot->state = QLOG_SLOT_CALLED;
	qc_wait_call(qlog_state, slot->waiter);
}

/* Queue up for a process. Without room, a crew that has one may be served by that before the launcher looks. */
static void
board_want_process(QlogCrew *crew)
{
	if (crew->wants)
		return;
	crew->wants = true;
	crew->wants_since = qlog_monotonic();
	dlist_push_tail(&qlog_board->wanting, &crew->of_wanting);
	if (qlog_crew_has_room(crew) || dlist_is_empty(&crew->processes))
		qlog_board_look_at(0);
	else
		qlog_board_look_at(crew->wants_since + QLOG_BOARD_SLICE_US);
}

/* Call idle processes for the crew's work. Returns true if work is left for a further process. */
static bool
board_call_processes(QlogCrew *crew)
{
	int			uncovered = crew->nready;
	bool		starting = false;
	dlist_iter	iter;

	dlist_foreach(iter, &crew->processes)
	{
		const QlogSlot *slot = dlist_container(QlogSlot, of_crew, iter.cur);

		uncovered -= slot->state == QLOG_SLOT_CALLED;
		starting |= slot->state == QLOG_SLOT_STARTING;
	}
	dlist_foreach(iter, &crew->processes)
	{
		QlogSlot   *slot = dlist_container(QlogSlot, of_crew, iter.cur);

		if (uncovered > 0 && slot->state == QLOG_SLOT_IDLE)
		{
			qlog_slot_call(slot);
			uncovered--;
		}
	}

	/* A crew starts one process at a time, so one that cannot connect takes up only one slot. */
	return uncovered > 0 && !starting;
}

void
qlog_crew_review(QlogCrew *crew)
{
	bool		has_process = !dlist_is_empty(&crew->processes);
	bool		is_unserved = crew->nworkers > 0 && !has_process;

	Assert(qlog_holds_state_exclusive());
	qlog_board->nunserved += is_unserved - crew->is_unserved;
	crew->is_unserved = is_unserved;
	if (crew->role != InvalidOid && crew->nhandlers == 0 && !has_process)
		board_free_crew(crew);
	else if (board_call_processes(crew) && crew->hold.until == 0 && (crew->role != InvalidOid || !has_process))
		board_want_process(crew);
	else
		board_stop_wanting(crew);
}

/* ---- databases ---- */

void
qlog_database_due(QlogCrew *database, TimestampTz at)
{
	Assert(database->role == InvalidOid);
	if (at >= database->due_at)
		return;
	database->due_at = at;
	if (at > GetCurrentTimestamp())
	{
		/* The launcher works out how long to sleep. */
		qlog_board_look_at(0);
		return;
	}
	database->nready = 1;
	qlog_crew_review(database);
}

static void
board_reload(QlogCrew *database)
{
	database->stale = true;
	qlog_database_due(database, DT_NOBEGIN);
}

void
qlog_database_changed(Oid database)
{
	QlogCrew   *crew = board_get_crew(database, InvalidOid);

	if (crew == NULL)
	{
		/* The launcher reports the lack of room, and finds the database again by its mark. */
		qlog_board->scan_at = Min(qlog_board->scan_at, qlog_monotonic() + PAUSE_MAX_MS * INT64CONST(1000));
		qlog_board_look_at(qlog_board->scan_at);
		return;
	}
	crew->changes++;
	board_reload(crew);
}

void
qlog_database_forget(QlogCrew *database)
{
	Assert(database->role == InvalidOid);
	while (!dlist_is_empty(&database->handlers))
		qlog_board_remove(dlist_head_element(QlogBoardHandler, of_database, &database->handlers));
	board_free_crew(database);
}

/* ---- handlers ---- */

static uint32
board_watcher(const QlogBoardHandler *handler)
{
	return QLOG_FIRST_WATCHER + (uint32) (handler - all_handlers);
}

/* Return the handler's group, or NULL if that or its queue is missing. */
static QcGroup *
board_group(const QlogBoardHandler *handler)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, handler->queue);

	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		return NULL;
	return qc_group_by_name(qlog_state, queue, handler->group, handler->group_len);
}

/* Take a handler out of the list of its state. The caller reviews its crew. */
static void
board_rest(QlogBoardHandler *handler)
{
	qc_wait_end(qlog_state, board_watcher(handler));
	if (handler->state == QLOG_BOARD_PAUSED || handler->state == QLOG_BOARD_SERIAL)
		dlist_delete(&handler->of_state);
	if (handler->state == QLOG_BOARD_READY)
	{
		pairingheap_remove(&handler->crew->ready, &handler->of_ready);
		handler->crew->nready--;
	}
	handler->state = QLOG_BOARD_RESTING;
}

static void
board_make_ready(QlogBoardHandler *handler)
{
	QlogCrew   *crew = handler->crew;

	Assert(handler->running < handler->workers);
	handler->state = QLOG_BOARD_READY;
	handler->ready_since = qlog_monotonic();

	/* A handler cannot save up the time for which it was idle. */
	handler->used_us = Min(Max(handler->used_us, crew->used_us), crew->used_us + LEAD_MAX_US);
	pairingheap_add(&crew->ready, &handler->of_ready);
	crew->nready++;
}

/* Let a handler rest in QlogBoard.paused until hold.until. */
static void
board_rest_until(QlogBoardHandler *handler, QlogBoardState state)
{
	Assert(handler->hold.until != 0);
	board_rest(handler);
	handler->state = state;
	dlist_push_tail(&qlog_board->paused, &handler->of_state);
	qlog_board_look_at(handler->hold.until);
}

/*
 * Let a resting handler wait for messages, if it could use another worker. It is ready at once if there are some.
 * The caller reviews its crew.
 */
static void
board_watch(QlogBoardHandler *handler)
{
	QcWaitFor	what = {.weight = (uint32) handler->batch};

	if (handler->state != QLOG_BOARD_RESTING || handler->running >= handler->workers)
		return;
	if (handler->running > 0 && handler->serial_until != 0)
	{
		if (qlog_monotonic() < handler->serial_until)
		{
			handler->hold.until = handler->serial_until;
			board_rest_until(handler, QLOG_BOARD_SERIAL);
			return;
		}
		handler->serial_until = 0;
	}
	what.group = board_group(handler);
	if (what.group == NULL)
	{
		qlog_hold_begin(&handler->hold, "its consumer group does not exist");
		qlog_board_pause(handler);
		return;
	}
	handler->state = QLOG_BOARD_WATCHING;
	qc_wait_list(qlog_state, board_watcher(handler), &what);
	if (qc_waiter(qlog_state, board_watcher(handler))->woken)
		board_make_ready(handler);
}

/* The function behind qlog_watcher_woken. */
static void
board_on_wake(uint32 number)
{
	QlogBoardHandler *handler = &all_handlers[number];
	const QcWaiter *watcher = qc_waiter(qlog_state, board_watcher(handler));

	/* The holder of the lock may have dealt with this wake-up already. */
	if (handler->state != QLOG_BOARD_WATCHING || !watcher->woken)
		return;
	if (watcher->state != QC_WAITER_IDLE)
		board_make_ready(handler);
	else
	{
		/*
		 * A wake-up without a turn says that the group was replaced or dropped, perhaps with its
		 * queue.
		 */
		board_rest(handler);
		board_watch(handler);
		if (handler->state == QLOG_BOARD_PAUSED)
			board_reload(handler->database);
	}
	qlog_crew_review(handler->crew);
}

void
qlog_board_pause(QlogBoardHandler *handler)
{
	board_rest_until(handler, QLOG_BOARD_PAUSED);
}

/* The handler gets a turn even without a message, since only a turn can find that its hold is over. */
void
qlog_board_resume(QlogBoardHandler *handler)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, handler->queue);

	Assert(handler->state == QLOG_BOARD_PAUSED || handler->state == QLOG_BOARD_SERIAL);
	board_rest(handler);
	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		board_reload(handler->database);
	else if (handler->running < handler->workers)
		board_make_ready(handler);
	qlog_crew_review(handler->crew);
}

static dlist_head *
board_handler_bucket(uint64 queue, QlogName group)
{
	return &qlog_board->handler_buckets[qc_hash_name(queue, group.text, group.len) % QLOG_BOARD_BUCKETS];
}

QlogBoardHandler *
qlog_board_find(uint64 queue, QlogName group)
{
	dlist_iter	iter;

	Assert(qlog_holds_state());
	dlist_foreach(iter, board_handler_bucket(queue, group))
	{
		QlogBoardHandler *handler = dlist_container(QlogBoardHandler, of_bucket, iter.cur);

		if (handler->queue == queue && handler->group_len == group.len && memcmp(handler->group, group.text, group.len) == 0)
			return handler;
	}
	return NULL;
}

/* Find a handler, or add it without workers. Returns NULL if there is no room. */
static QlogBoardHandler *
board_get_handler(QlogCrew *database, uint64 queue, QlogName group)
{
	QlogBoardHandler *handler = qlog_board_find(queue, group);

	if (handler != NULL)
		return handler;
	if (!dlist_is_empty(&qlog_board->free_handlers))
		handler = dlist_container(QlogBoardHandler, of_bucket, dlist_pop_head_node(&qlog_board->free_handlers));
	else if (qlog_board->used_handlers < qlog_max_handlers())
		handler = &all_handlers[qlog_board->used_handlers++];
	else
		return NULL;
	*handler = (QlogBoardHandler) {.queue = queue, .database = database, .load = database->loads, .group_len = group.len};
	memcpy(handler->group, group.text, group.len);
	dlist_push_head(board_handler_bucket(queue, group), &handler->of_bucket);
	dlist_push_tail(&database->handlers, &handler->of_database);
	return handler;
}

static void
board_set_workers(QlogBoardHandler *handler, int workers)
{
	handler->crew->nworkers += workers - handler->workers;
	qlog_board->nworkers += workers - handler->workers;
	handler->workers = workers;
}

static void
board_leave_crew(QlogBoardHandler *handler)
{
	QlogCrew   *crew = handler->crew;

	if (crew == NULL)
		return;
	board_rest(handler);
	board_set_workers(handler, 0);
	handler->crew = NULL;
	crew->nhandlers--;
	qlog_crew_review(crew);
}

bool
qlog_board_put(QlogCrew *database, uint32 changes, uint64 queue, QlogName group, Oid role, int workers, int batch)
{
	QlogBoardHandler *handler = board_get_handler(database, queue, group);

	Assert(role != InvalidOid);
	if (handler == NULL)
		return false;
	handler->load = database->loads;
	if (handler->crew != NULL && handler->crew->role != role)
		board_leave_crew(handler);
	if (handler->crew == NULL)
	{
		handler->crew = board_get_crew(database->database, role);
		if (handler->crew == NULL)
			return false;
		handler->crew->nhandlers++;
	}

	/*
	 * A user may have just put right what has held the handler, so the hold ends. A turn will
	 * renew it.
	 */
	if (handler->changes != changes && handler->state == QLOG_BOARD_PAUSED)
		qlog_board_resume(handler);
	if (handler->workers != workers || handler->batch != batch)
	{
		board_rest(handler);
		handler->hold.reason[0] = '\0';
	}
	handler->changes = changes;
	board_set_workers(handler, workers);
	handler->batch = batch;
	board_watch(handler);
	qlog_crew_review(handler->crew);
	return true;
}

void
qlog_board_remove(QlogBoardHandler *handler)
{
	Assert(handler->database != NULL);
	board_leave_crew(handler);
	handler->database = NULL;
	dlist_delete(&handler->of_database);
	dlist_delete(&handler->of_bucket);
	if (handler->running == 0)
		dlist_push_head(&qlog_board->free_handlers, &handler->of_bucket);
}

/* The process inherits the watcher's turn, so the handler gets another worker only for further messages. */
void
qlog_board_take(QlogSlot *slot, int64 now)
{
	QlogCrew   *crew = slot->crew;
	QlogBoardHandler *handler = pairingheap_container(QlogBoardHandler, of_ready, pairingheap_first(&crew->ready));
	QcGroup    *group = board_group(handler);

	Assert(slot->handler == NULL && handler->state == QLOG_BOARD_READY);
	if (group != NULL)
		qc_wait_take_over(qlog_state, slot->waiter, board_watcher(handler), group, (uint32) handler->batch, now);
	board_rest(handler);
	handler->running++;
	slot->handler = handler;
	slot->state = QLOG_SLOT_BUSY;

	/*
	 * The turn is charged in advance, or a slow handler would take each free process until its
	 * first turn has ended.
	 */
	crew->used_us = Max(crew->used_us, handler->used_us);
	handler->used_us += handler->turn_us;
	slot->turn_charged_us = handler->turn_us;
	slot->turn_began = now;
	if (group != NULL)
		board_watch(handler);

	/* The crew has been served, so it queues up behind the others. */
	board_stop_wanting(crew);
	qlog_crew_review(crew);
}

void
qlog_board_note_success(QlogBoardHandler *handler)
{
	handler->contention = Max(handler->contention - 1, 0);
	if (handler->contention < CONTENTION_HIGH)
		handler->serial_us = 0;
}

/*
 * Workers that contend for one row undo each other's work, and would use up the free conflicts of their messages. Only
 * a message's first conflict counts, so that a few messages that always conflict do not slow down the others.
 */
void
qlog_board_note_conflict(QlogSlot *slot, bool is_first, int64 now)
{
	QlogBoardHandler *handler = slot->handler;
	int64		length = SERIAL_TURNS * Max(now - slot->turn_began, handler->turn_us);

	if (is_first)
		handler->contention = Min(handler->contention + CONTENTION_STEP, CONTENTION_MAX);

	/* A worker that is alone has not met one of the others. */
	if (handler->contention < CONTENTION_HIGH || handler->running == 1 || handler->crew == NULL)
		return;

	/*
	 * A job that fails at once, as with NOWAIT, says little of how long the others take. So the
	 * periods grow.
	 */
	if (now >= handler->serial_until)
	{
		length = Max(length, 2 * handler->serial_us);
		handler->serial_us = Min(Max(length, SERIAL_MIN_US), SERIAL_MAX_US);
		handler->serial_until = now + handler->serial_us;
	}
	if (handler->state != QLOG_BOARD_PAUSED)
		board_rest(handler);
}

/* Charge a handler with the real length of the slot's turn. */
static void
board_charge_turn(QlogSlot *slot, int64 now)
{
	QlogBoardHandler *handler = slot->handler;

	handler->turn_us = Max(now - slot->turn_began, 1);
	handler->used_us += handler->turn_us - slot->turn_charged_us;
	if (handler->state == QLOG_BOARD_READY)
	{
		/* Its place in the heap has changed. */
		pairingheap_remove(&handler->crew->ready, &handler->of_ready);
		handler->crew->nready--;
		board_make_ready(handler);
	}
}

void
qlog_board_give_back(QlogSlot *slot, int64 now)
{
	QlogBoardHandler *handler = slot->handler;

	Assert(handler->running > 0);
	qc_wait_end(qlog_state, slot->waiter);
	handler->running--;
	board_charge_turn(slot, now);
	slot->handler = NULL;
	if (handler->state == QLOG_BOARD_SERIAL && handler->running == 0)
		board_rest(handler);
	if (handler->crew != NULL)
	{
		board_watch(handler);
		qlog_crew_review(handler->crew);
	}
	else if (handler->database == NULL && handler->running == 0)
		dlist_push_head(&qlog_board->free_handlers, &handler->of_bucket);
}

void
qlog_slot_release(QlogSlot *slot, const char *failure)
{
	QlogCrew   *crew = slot->crew;
	QlogBoardHandler *handler = slot->handler;

	if (failure != NULL && handler != NULL && handler->crew != NULL)
	{
		/* The error may quote a payload, and more roles can see the reason than the last error. */
		strlcpy(handler->last_error, failure, sizeof(handler->last_error));
		qlog_hold_begin(&handler->hold, "its process has ended during a job");
		qlog_board_pause(handler);
	}
	if (handler != NULL)
		qlog_board_give_back(slot, qlog_monotonic());
	else if (failure != NULL && (slot->state == QLOG_SLOT_STARTING || slot->state == QLOG_SLOT_BUSY))
	{
		qlog_hold_begin(&crew->hold, failure);
		if (crew->role == InvalidOid)
			board_reload(crew);
	}
	qlog_board->nprocesses--;
	qlog_board->nhandling -= crew->role != InvalidOid;
	qlog_board->nleaving -= slot->state == QLOG_SLOT_LEAVING;
	dlist_delete(&slot->of_crew);
	*slot = (QlogSlot) {.state = QLOG_SLOT_FREE};
	qlog_crew_review(crew);
	if (!dlist_is_empty(&qlog_board->wanting))
		qlog_board_look_at(0);
}

void
qlog_board_count(uint64 queue, QlogName group, uint32 done, uint32 failed, const char *error)
{
	QlogCrew   *database;
	QlogBoardHandler *handler;

	qlog_lock_state();
	database = qlog_crew_find(MyDatabaseId, InvalidOid);
	handler = database == NULL ? NULL : board_get_handler(database, queue, group);
	if (handler != NULL)
	{
		handler->done += done;
		handler->failed += failed;
		if (error[0] != '\0')
			strlcpy(handler->last_error, error, sizeof(handler->last_error));
	}
	qlog_unlock_state();
}

/* ---- shared memory ---- */

static Size
board_fixed_size(void)
{
	return MAXALIGN(offsetof(QlogBoard, slots) + (Size) max_worker_processes * sizeof(QlogSlot));
}

Size
qlog_board_size(void)
{
	return add_size(board_fixed_size(), mul_size(qlog_max_handlers(), sizeof(QlogBoardHandler) + sizeof(QlogCrew)));
}

/* All zeros are a board with empty lists, at which the launcher looks at once, and for which it scans the queues. */
void
qlog_board_init(void *block, bool fresh)
{
	qlog_board = block;
	all_handlers = (QlogBoardHandler *) ((char *) block + board_fixed_size());
	all_crews = (QlogCrew *) (all_handlers + qlog_max_handlers());
	qlog_watcher_woken = board_on_wake;
	if (fresh)
		memset(block, 0, board_fixed_size());
}
