/*
 * registry.c
 *		The handlers, pools and databases in shared memory, and how work finds a process.
 *
 * A pool is the worker processes of one role in one database, and a slot is one process. The pool
 * without a role stands for the database, and runs its scheduler. The launcher
 * (pg/worker/handlers.c) starts processes.
 */
#include "pg/shared/registry.h"

#include "miscadmin.h"
#include "replication/logicallauncher.h"
#include "storage/shmem.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"

#include "core/state/wait.h"

#define PAUSE_MIN_MS	100
#define PAUSE_MAX_MS	5000

/* A handler that has hung is not kept behind the others of its pool for longer than this. */
#define LEAD_MAX_US		(10 * USECS_PER_SEC)

/* A success counts -1. So the contention rises if more than about one in four messages meets a conflict. */
#define CONTENTION_STEP 4
#define CONTENTION_HIGH 8
#define CONTENTION_MAX	16

/* A handler with high contention has one worker for the time of so many transactions, within these bounds. */
#define SERIAL_XACTS	32
#define SERIAL_MIN_US	INT64CONST(50000)
#define SERIAL_MAX_US	(5 * USECS_PER_SEC)

QlogRegistry *qlog_registry = NULL;

static QlogRegistryHandler *all_handlers;
static QlogPool *all_pools;

/* Have the launcher run no later than this monotonic time. 0 means at once. */
void
qlog_registry_look_at(int64 at)
{
	Assert(qlog_holds_state_exclusive());
	if (at >= qlog_registry->look_at)
		return;
	qlog_registry->look_at = at;

	/* The launcher is part of the timer duty. */
	qlog_state->alarm = 1;
}

/* Record a failure of a handler or pool, and set its retry time. Pauses double, up to a limit. */
void
qlog_backoff_begin(QlogBackoff *backoff, const char *reason)
{
	backoff->pause_ms = Min(Max(2 * backoff->pause_ms, PAUSE_MIN_MS), PAUSE_MAX_MS);
	backoff->until = qlog_monotonic() + backoff->pause_ms * INT64CONST(1000);
	strlcpy(backoff->reason, reason, sizeof(backoff->reason));
	backoff->shown_until = PG_INT64_MAX;
	qlog_registry_look_at(backoff->until);
}

/*
 * Return how many background workers logical replication may need, so that handlers leave these
 * free. A subscription has one worker that applies changes, and others that copy tables.
 */
int
qlog_registry_subscription_workers(void)
{
	int64		wanted = (int64) qlog_registry->nsubscriptions * (1 + max_sync_workers_per_subscription);

	return (int) Min(wanted, max_logical_replication_workers);
}

/* ---- pools ---- */

/*
 * Comparator of the heap QlogPool.ready. The handler that has used the least time comes first, and
 * among equals the one that has waited longest.
 */
static int
registry_compare_ready(const pairingheap_node *a_node, const pairingheap_node *b_node, void *arg)
{
	const QlogRegistryHandler *a = pairingheap_const_container(QlogRegistryHandler, of_ready, a_node);
	const QlogRegistryHandler *b = pairingheap_const_container(QlogRegistryHandler, of_ready, b_node);

	(void) arg;
	if (a->used_us != b->used_us)
		return a->used_us < b->used_us ? 1 : -1;
	return (a->ready_since < b->ready_since) - (a->ready_since > b->ready_since);
}

/* Return the hash bucket for the pool of this database and role. */
static dlist_head *
registry_pool_bucket(Oid database, Oid role)
{
	return &qlog_registry->pool_buckets[qc_hash_id((uint64) database << 32 | role) % QLOG_REGISTRY_BUCKETS];
}

/* A quick test without the lock: false means that the pool does not exist, and true that it may. */
bool
qlog_pool_may_exist(Oid database, Oid role)
{
	return !dlist_is_empty(registry_pool_bucket(database, role));
}

/* Return the pool of this database and role, or NULL. The role InvalidOid gives the scheduler's. */
QlogPool *
qlog_pool_find(Oid database, Oid role)
{
	dlist_iter	iter;

	Assert(qlog_holds_state());
	dlist_foreach(iter, registry_pool_bucket(database, role))
	{
		QlogPool   *pool = dlist_container(QlogPool, of_bucket, iter.cur);

		if (pool->database == database && pool->role == role)
			return pool;
	}
	return NULL;
}

/* Find or add a pool. Returns NULL if there is no room. */
static QlogPool *
registry_get_pool(Oid database, Oid role)
{
	QlogPool   *pool = qlog_pool_find(database, role);

	if (pool != NULL)
		return pool;
	if (!dlist_is_empty(&qlog_registry->free_pools))
		pool = dlist_container(QlogPool, of_bucket, dlist_pop_head_node(&qlog_registry->free_pools));
	else if (qlog_registry->used_pools < qlog_max_handlers())
		pool = &all_pools[qlog_registry->used_pools++];
	else
		return NULL;
	*pool = (QlogPool) {.database = database, .role = role, .due_at = DT_NOEND};
	pool->ready.ph_compare = registry_compare_ready;
	dlist_push_head(registry_pool_bucket(database, role), &pool->of_bucket);
	dlist_push_tail(&qlog_registry->pools, &pool->of_all);
	return pool;
}

/* Take the pool off the list of those that wait for a new process. */
static void
registry_stop_wanting(QlogPool *pool)
{
	if (pool->wants)
		dlist_delete(&pool->of_wanting);
	pool->wants = false;
}

/* Remove a pool that has no process from the registry, and put it on the free list. */
static void
registry_free_pool(QlogPool *pool)
{
	Assert(dlist_is_empty(&pool->processes));
	registry_stop_wanting(pool);
	dlist_delete(&pool->of_all);
	dlist_delete(&pool->of_bucket);
	dlist_push_head(&qlog_registry->free_pools, &pool->of_bucket);
}

/*
 * May the pool start a process while `nhandling` processes run handlers? A scheduler's pool always
 * may. `any_unserved` says that some pool with handlers has no process. The last free place is
 * then kept for such a pool, so that hanging handlers of one pool cannot stop the others.
 */
static bool
registry_has_place(const QlogPool *pool, int nhandling, bool any_unserved)
{
	int			kept = any_unserved && !pool->is_unserved ? 1 : 0;

	return pool->role == InvalidOid || nhandling + kept < qlog_registry_handling_max();
}

/* May the pool start another process? no_slot is set if the postmaster refused the last one. */
bool
qlog_pool_has_room(const QlogPool *pool)
{
	if (qlog_registry->no_slot || qlog_registry->nprocesses >= qlog_registry->limit)
		return false;
	return registry_has_place(pool, qlog_registry->nhandling, qlog_registry->nunserved > 0);
}

/* Does the slot's pool have another process that is not about to exit? */
static bool
registry_has_colleague(const QlogSlot *slot)
{
	dlist_iter	iter;

	dlist_foreach(iter, &slot->pool->processes)
	{
		const QlogSlot *other = dlist_container(QlogSlot, of_pool, iter.cur);

		if (other != slot && other->state != QLOG_SLOT_LEAVING)
			return true;
	}
	return false;
}

/*
 * Could `pool` start a process if the process `leaving` exited? A scheduler frees no place for
 * handlers. If `leaving` is the last process of its pool, a place must be kept for that pool.
 */
bool
qlog_pool_has_room_without(const QlogPool *pool, const QlogSlot *leaving)
{
	int			places_freed = leaving->pool->role != InvalidOid ? 1 : 0;
	bool		leaves_unserved = leaving->pool->nworkers > 0 && !registry_has_colleague(leaving);

	return registry_has_place(pool, qlog_registry->nhandling - places_freed, qlog_registry->nunserved > 0 || leaves_unserved);
}

/*
 * Should this handler process exit in favor of a pool that has no process at all? It should if all
 * places are taken, and its own pool keeps another process.
 */
bool
qlog_slot_takes_spare_place(const QlogSlot *slot)
{
	bool		is_full = qlog_registry->nhandling - qlog_registry->nleaving >= qlog_registry_handling_max();

	return is_full && qlog_registry->nunserved > 0 && registry_has_colleague(slot);
}

/* Wake the slot's process if it is idle. */
void
qlog_slot_call(QlogSlot *slot)
{
	if (slot->state != QLOG_SLOT_IDLE)
		return;
	slot->state = QLOG_SLOT_CALLED;
	qc_wait_call(qlog_state, slot->waiter);
}

/*
 * Put the pool on the list of those that wait for a new process, and wake the launcher. If there
 * is no room and the pool has a process, which may get to the work first, wake it a little later.
 */
static void
registry_want_process(QlogPool *pool)
{
	if (pool->wants)
		return;
	pool->wants = true;
	pool->wants_since = qlog_monotonic();
	dlist_push_tail(&qlog_registry->wanting, &pool->of_wanting);
	if (qlog_pool_has_room(pool) || dlist_is_empty(&pool->processes))
		qlog_registry_look_at(0);
	else
		qlog_registry_look_at(pool->wants_since + QLOG_REGISTRY_SLICE_US);
}

/*
 * Wake an idle process for each ready handler of the pool. Returns true if a further process
 * should be started.
 */
static bool
registry_call_processes(QlogPool *pool)
{
	int			uncovered = pool->nready;
	bool		starting = false;
	dlist_iter	iter;

	dlist_foreach(iter, &pool->processes)
	{
		const QlogSlot *slot = dlist_container(QlogSlot, of_pool, iter.cur);

		/* A process that has been called will take one of the ready handlers. */
		if (slot->state == QLOG_SLOT_CALLED)
			uncovered--;
		if (slot->state == QLOG_SLOT_STARTING)
			starting = true;
	}
	dlist_foreach(iter, &pool->processes)
	{
		QlogSlot   *slot = dlist_container(QlogSlot, of_pool, iter.cur);

		if (uncovered > 0 && slot->state == QLOG_SLOT_IDLE)
		{
			qlog_slot_call(slot);
			uncovered--;
		}
	}

	/* A pool starts one process at a time, so one that cannot connect takes up only one slot. */
	return uncovered > 0 && !starting;
}

/*
 * Bring a pool up to date after any change: wake its idle processes for the ready handlers, and
 * ask the launcher for another if they are too few. An empty handler pool is freed instead.
 */
void
qlog_pool_review(QlogPool *pool)
{
	bool		has_process = !dlist_is_empty(&pool->processes);
	bool		is_unserved = pool->nworkers > 0 && !has_process;
	bool		runs_handlers = pool->role != InvalidOid;
	bool		has_work_left;
	bool		may_grow;

	Assert(qlog_holds_state_exclusive());

	/* Maintain the count of pools that need a process and have none. */
	if (is_unserved != pool->is_unserved)
		qlog_registry->nunserved += is_unserved ? 1 : -1;
	pool->is_unserved = is_unserved;
	if (runs_handlers && pool->nhandlers == 0 && !has_process)
	{
		registry_free_pool(pool);
		return;
	}

	has_work_left = registry_call_processes(pool);

	/* A scheduler's pool has at most one process. No pool grows in its pause after a failure. */
	may_grow = runs_handlers || !has_process;
	if (has_work_left && may_grow && pool->backoff.until == 0)
		registry_want_process(pool);
	else
		registry_stop_wanting(pool);
}

/* ---- databases ---- */

/* Have the database's scheduler run no later than the wall-clock time `at`. */
void
qlog_database_due(QlogPool *database, TimestampTz at)
{
	Assert(database->role == InvalidOid);
	if (at >= database->due_at)
		return;
	database->due_at = at;
	if (at > GetCurrentTimestamp())
	{
		/* The time is in the future. Wake the launcher, so that it plans its sleep anew. */
		qlog_registry_look_at(0);
		return;
	}
	database->nready = 1;
	qlog_pool_review(database);
}

/* Have the database's scheduler load its handlers again at once. */
static void
registry_reload(QlogPool *database)
{
	database->stale = true;
	qlog_database_due(database, DT_NOBEGIN);
}

/* Add the database to the registry if it is missing, and have its scheduler reload its handlers. */
void
qlog_database_changed(Oid database)
{
	QlogPool   *pool = registry_get_pool(database, InvalidOid);

	if (pool == NULL)
	{
		/* The registry is full. The launcher's next scan of all queues will retry, and warn. */
		qlog_registry->scan_at = Min(qlog_registry->scan_at, qlog_monotonic() + PAUSE_MAX_MS * INT64CONST(1000));
		qlog_registry_look_at(qlog_registry->scan_at);
		return;
	}
	pool->changes++;
	registry_reload(pool);
}

/* Remove a database whose scheduler is not running from the registry, with all its handlers. */
void
qlog_database_forget(QlogPool *database)
{
	Assert(database->role == InvalidOid);
	while (!dlist_is_empty(&database->handlers))
		qlog_registry_remove(dlist_head_element(QlogRegistryHandler, of_database, &database->handlers));
	registry_free_pool(database);
}

/* ---- handlers ---- */

/* Return the number of the "watcher", the QcWaiter that waits for messages for this handler. */
static uint32
registry_watcher(const QlogRegistryHandler *handler)
{
	return QLOG_FIRST_WATCHER + (uint32) (handler - all_handlers);
}

/* Return the handler's group, or NULL if that or its queue is missing. */
static QcGroup *
registry_group(const QlogRegistryHandler *handler)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, handler->queue);

	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		return NULL;
	return qc_group_by_name(qlog_state, queue, handler->group, handler->group_len);
}

/*
 * Make a handler inactive: end its wait for messages, and take it off the paused list or the ready
 * heap. The caller must call qlog_pool_review.
 */
static void
registry_rest(QlogRegistryHandler *handler)
{
	qc_wait_end(qlog_state, registry_watcher(handler));
	if (handler->state == QLOG_REGISTRY_PAUSED || handler->state == QLOG_REGISTRY_SERIAL)
		dlist_delete(&handler->of_state);
	if (handler->state == QLOG_REGISTRY_READY)
	{
		pairingheap_remove(&handler->pool->ready, &handler->of_ready);
		handler->pool->nready--;
	}
	handler->state = QLOG_REGISTRY_RESTING;
}

/*
 * Put a handler into its pool's heap of those that are ready to run. The heap is ordered by used
 * time, so that handlers share the processes fairly.
 */
static void
registry_make_ready(QlogRegistryHandler *handler)
{
	QlogPool   *pool = handler->pool;

	Assert(handler->running < handler->workers);
	handler->state = QLOG_REGISTRY_READY;
	handler->ready_since = qlog_monotonic();

	/*
	 * Keep its used time close to that of the handler served last. It must neither save up the
	 * time for which it was idle, nor fall far behind because of one long transaction.
	 */
	handler->used_us = Min(Max(handler->used_us, pool->used_us), pool->used_us + LEAD_MAX_US);
	pairingheap_add(&pool->ready, &handler->of_ready);
	pool->nready++;
}

/* Put a handler on the paused list as PAUSED or SERIAL, to be resumed at backoff.until. */
static void
registry_rest_until(QlogRegistryHandler *handler, QlogRegistryState state)
{
	Assert(handler->backoff.until != 0);
	registry_rest(handler);
	handler->state = state;
	dlist_push_tail(&qlog_registry->paused, &handler->of_state);
	qlog_registry_look_at(handler->backoff.until);
}

/*
 * Let an inactive (RESTING) handler wait for messages, if it may have another worker. If there are
 * messages already, it becomes ready at once. The caller must call qlog_pool_review.
 */
static void
registry_watch(QlogRegistryHandler *handler)
{
	QcWaitFor	what = {.weight = (uint32) handler->batch};

	if (handler->state != QLOG_REGISTRY_RESTING || handler->running >= handler->workers)
		return;

	/* While its jobs conflict with each other, a handler gets no second worker. */
	if (handler->running > 0 && handler->serial_until != 0)
	{
		if (qlog_monotonic() < handler->serial_until)
		{
			handler->backoff.until = handler->serial_until;
			registry_rest_until(handler, QLOG_REGISTRY_SERIAL);
			return;
		}
		handler->serial_until = 0;
	}
	what.group = registry_group(handler);
	if (what.group == NULL)
	{
		qlog_backoff_begin(&handler->backoff, "its consumer group does not exist");
		qlog_registry_pause(handler);
		return;
	}
	handler->state = QLOG_REGISTRY_WATCHING;
	qc_wait_list(qlog_state, registry_watcher(handler), &what);
	if (qc_waiter(qlog_state, registry_watcher(handler))->woken)
		registry_make_ready(handler);
}

/*
 * The callback qlog_watcher_woken: the wait for messages of the handler with this index has ended.
 * Make the handler ready if there are messages for it.
 */
static void
registry_on_wake(uint32 number)
{
	QlogRegistryHandler *handler = &all_handlers[number];
	const QcWaiter *watcher = qc_waiter(qlog_state, registry_watcher(handler));

	/* The holder of the lock may have dealt with this wake-up already. */
	if (handler->state != QLOG_REGISTRY_WATCHING || !watcher->woken)
		return;
	if (watcher->state != QC_WAITER_IDLE)
		registry_make_ready(handler);
	else
	{
		/*
		 * A watcher that was woken but is idle has got no messages: its group was replaced or
		 * dropped. Wait for the new group. If there is none, reload the database's handlers.
		 */
		registry_rest(handler);
		registry_watch(handler);
		if (handler->state == QLOG_REGISTRY_PAUSED)
			registry_reload(handler->database);
	}
	qlog_pool_review(handler->pool);
}

/* Give the handler no further transaction until handler->backoff.until. */
void
qlog_registry_pause(QlogRegistryHandler *handler)
{
	registry_rest_until(handler, QLOG_REGISTRY_PAUSED);
}

/*
 * End a handler's pause. It is made ready even without a message, since only a transaction can
 * find out whether the cause of the pause is gone.
 */
void
qlog_registry_resume(QlogRegistryHandler *handler)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, handler->queue);

	Assert(handler->state == QLOG_REGISTRY_PAUSED || handler->state == QLOG_REGISTRY_SERIAL);
	registry_rest(handler);
	if (queue == NULL || queue->state == QC_QUEUE_DEAD)
		registry_reload(handler->database);
	else if (handler->running < handler->workers)
		registry_make_ready(handler);
	qlog_pool_review(handler->pool);
}

/* Return the hash bucket for the handler of this queue and consumer group. */
static dlist_head *
registry_handler_bucket(uint64 queue, QlogName group)
{
	return &qlog_registry->handler_buckets[qc_hash_name(queue, group.text, group.len) % QLOG_REGISTRY_BUCKETS];
}

/* Return the handler of this queue and consumer group, or NULL. */
QlogRegistryHandler *
qlog_registry_find(uint64 queue, QlogName group)
{
	dlist_iter	iter;

	Assert(qlog_holds_state());
	dlist_foreach(iter, registry_handler_bucket(queue, group))
	{
		QlogRegistryHandler *handler = dlist_container(QlogRegistryHandler, of_bucket, iter.cur);

		if (handler->queue == queue && handler->group_len == group.len && memcmp(handler->group, group.text, group.len) == 0)
			return handler;
	}
	return NULL;
}

/* Find a handler, or add it without workers. Returns NULL if there is no room. */
static QlogRegistryHandler *
registry_get_handler(QlogPool *database, uint64 queue, QlogName group)
{
	QlogRegistryHandler *handler = qlog_registry_find(queue, group);

	if (handler != NULL)
		return handler;
	if (!dlist_is_empty(&qlog_registry->free_handlers))
		handler = dlist_container(QlogRegistryHandler, of_bucket, dlist_pop_head_node(&qlog_registry->free_handlers));
	else if (qlog_registry->used_handlers < qlog_max_handlers())
		handler = &all_handlers[qlog_registry->used_handlers++];
	else
		return NULL;
	*handler = (QlogRegistryHandler) {.queue = queue, .database = database, .load = database->loads, .group_len = group.len};
	memcpy(handler->group, group.text, group.len);
	dlist_push_head(registry_handler_bucket(queue, group), &handler->of_bucket);
	dlist_push_tail(&database->handlers, &handler->of_database);
	return handler;
}

/* Set the most workers that a handler may have, and adjust the totals of the pool and registry. */
static void
registry_set_workers(QlogRegistryHandler *handler, int workers)
{
	handler->pool->nworkers += workers - handler->workers;
	qlog_registry->nworkers += workers - handler->workers;
	handler->workers = workers;
}

/* Detach a handler from its pool, if it has one. This may free the pool. */
static void
registry_leave_pool(QlogRegistryHandler *handler)
{
	QlogPool   *pool = handler->pool;

	if (pool == NULL)
		return;
	registry_rest(handler);
	registry_set_workers(handler, 0);
	handler->pool = NULL;
	pool->nhandlers--;
	qlog_pool_review(pool);
}

/*
 * Add or update a handler while the scheduler loads the database's handlers. `role` is its owner,
 * `workers` the most processes that may run it, and `batch` the most messages it takes at once.
 * `changes` is database->changes at the start of the load. Returns false if there is no room.
 */
bool
qlog_registry_put(QlogPool *database, uint32 changes, uint64 queue, QlogName group, Oid role, int workers, int batch)
{
	QlogRegistryHandler *handler = registry_get_handler(database, queue, group);

	Assert(role != InvalidOid);
	if (handler == NULL)
		return false;
	handler->load = database->loads;

	/* A handler that is new, or has a new owner, joins the pool of its owner. */
	if (handler->pool != NULL && handler->pool->role != role)
		registry_leave_pool(handler);
	if (handler->pool == NULL)
	{
		handler->pool = registry_get_pool(database->database, role);
		if (handler->pool == NULL)
			return false;
		handler->pool->nhandlers++;
	}

	/* A change by a user may have cured the cause of a pause, so end the pause and try again. */
	if (handler->changes != changes && handler->state == QLOG_REGISTRY_PAUSED)
		qlog_registry_resume(handler);

	/* With new limits, the handler must begin its wait for messages anew. */
	if (handler->workers != workers || handler->batch != batch)
	{
		registry_rest(handler);
		handler->backoff.reason[0] = '\0';
	}
	handler->changes = changes;
	registry_set_workers(handler, workers);
	handler->batch = batch;
	registry_watch(handler);
	qlog_pool_review(handler->pool);
	return true;
}

/*
 * Remove a handler from the registry. If it is still running, its last worker frees the entry in
 * qlog_registry_give_back.
 */
void
qlog_registry_remove(QlogRegistryHandler *handler)
{
	Assert(handler->database != NULL);
	registry_leave_pool(handler);
	handler->database = NULL;
	dlist_delete(&handler->of_database);
	dlist_delete(&handler->of_bucket);
	if (handler->running == 0)
		dlist_push_head(&qlog_registry->free_handlers, &handler->of_bucket);
}

/* Assign the pool's first ready handler to the slot's process, for one transaction. */
void
qlog_registry_take(QlogSlot *slot, int64 now)
{
	QlogPool   *pool = slot->pool;
	QlogRegistryHandler *handler = pairingheap_container(QlogRegistryHandler, of_ready, pairingheap_first(&pool->ready));
	QcGroup    *group = registry_group(handler);

	Assert(slot->handler == NULL && handler->state == QLOG_REGISTRY_READY);

	/* Take over the handler's wake-up, so that only further messages call another worker. */
	if (group != NULL)
		qc_wait_take_over(qlog_state, slot->waiter, registry_watcher(handler), group, (uint32) handler->batch, now);
	registry_rest(handler);
	handler->running++;
	slot->handler = handler;
	slot->state = QLOG_SLOT_BUSY;

	/*
	 * Charge the handler in advance with the length of its last transaction. Otherwise a slow
	 * handler would take each free process until its first transaction has ended.
	 */
	pool->used_us = Max(pool->used_us, handler->used_us);
	handler->used_us += handler->xact_us;
	slot->xact_charged_us = handler->xact_us;
	slot->xact_began = now;
	if (group != NULL)
		registry_watch(handler);

	/* If the pool still wants another process, it goes to the end of the waiting list. */
	registry_stop_wanting(pool);
	qlog_pool_review(pool);
}

/*
 * Lower the handler's contention score after a successful transaction. Once the score is low,
 * forget how long the handler was last limited to one worker (see qlog_registry_note_conflict).
 */
void
qlog_registry_note_success(QlogRegistryHandler *handler)
{
	handler->contention = Max(handler->contention - 1, 0);
	if (handler->contention < CONTENTION_HIGH)
		handler->serial_us = 0;
}

/*
 * Note that the slot's transaction has met a conflict, such as a deadlock. If conflicts are
 * frequent, limit the handler to one worker for a while, because workers that contend for a row
 * undo each other's work.
 *
 * `is_first` says that this is the message's first conflict. Only those raise the contention
 * score, so that a few messages that always conflict do not slow down the others.
 */
void
qlog_registry_note_conflict(QlogSlot *slot, bool is_first, int64 now)
{
	QlogRegistryHandler *handler = slot->handler;
	int64		length = SERIAL_XACTS * Max(now - slot->xact_began, handler->xact_us);

	if (is_first)
		handler->contention = Min(handler->contention + CONTENTION_STEP, CONTENTION_MAX);

	/* A limit is useless if the score is low, this is the only worker, or the handler is gone. */
	if (handler->contention < CONTENTION_HIGH || handler->running == 1 || handler->pool == NULL)
		return;

	/*
	 * Begin a period with one worker, unless one is in force. The periods double up to a limit,
	 * since a job that fails at once (NOWAIT) says little about how long the others take.
	 */
	if (now >= handler->serial_until)
	{
		length = Max(length, 2 * handler->serial_us);
		handler->serial_us = Min(Max(length, SERIAL_MIN_US), SERIAL_MAX_US);
		handler->serial_until = now + handler->serial_us;
	}
	if (handler->state != QLOG_REGISTRY_PAUSED)
		registry_rest(handler);
}

/* At the end of a transaction, replace the handler's advance charge with the time really used. */
static void
registry_charge_transaction(QlogSlot *slot, int64 now)
{
	QlogRegistryHandler *handler = slot->handler;

	handler->xact_us = Max(now - slot->xact_began, 1);
	handler->used_us += handler->xact_us - slot->xact_charged_us;
	if (handler->state == QLOG_REGISTRY_READY)
	{
		/* Its place in the heap has changed. */
		pairingheap_remove(&handler->pool->ready, &handler->of_ready);
		handler->pool->nready--;
		registry_make_ready(handler);
	}
}

/* End the slot's assignment to its handler after a transaction, and charge the time used. */
void
qlog_registry_give_back(QlogSlot *slot, int64 now)
{
	QlogRegistryHandler *handler = slot->handler;

	Assert(handler->running > 0);

	/* The process was woken for messages. Those that it has left can now wake others. */
	qc_wait_end(qlog_state, slot->waiter);
	handler->running--;
	registry_charge_transaction(slot, now);
	slot->handler = NULL;

	/* Conflicts have limited the handler to one worker, and that worker is done. */
	if (handler->state == QLOG_REGISTRY_SERIAL && handler->running == 0)
		registry_rest(handler);

	/* The handler waits for messages again. If it has been removed, its last worker frees it. */
	if (handler->pool != NULL)
	{
		registry_watch(handler);
		qlog_pool_review(handler->pool);
	}
	else if (handler->database == NULL && handler->running == 0)
		dlist_push_head(&qlog_registry->free_handlers, &handler->of_bucket);
}

/*
 * Free the slot of a process that has exited or could not be started. `failure` is the error that
 * has ended it, or NULL. After a failure, its handler or its pool pauses before the next try.
 */
void
qlog_slot_release(QlogSlot *slot, const char *failure)
{
	QlogPool   *pool = slot->pool;
	QlogRegistryHandler *handler = slot->handler;

	/* A failure during a job pauses that handler. */
	if (failure != NULL && handler != NULL && handler->pool != NULL)
	{
		/* The error may quote a payload, and more roles can see the reason than the last error. */
		strlcpy(handler->last_error, failure, sizeof(handler->last_error));
		qlog_backoff_begin(&handler->backoff, "its process has ended during a job");
		qlog_registry_pause(handler);
	}
	if (handler != NULL)
		qlog_registry_give_back(slot, qlog_monotonic());
	else if (failure != NULL && (slot->state == QLOG_SLOT_STARTING || slot->state == QLOG_SLOT_BUSY))
	{
		/* A failure to connect, or one in a scheduler's work, pauses the whole pool. */
		qlog_backoff_begin(&pool->backoff, failure);
		if (pool->role == InvalidOid)
			registry_reload(pool);
	}

	/* Free the slot, and let the launcher start a process for any pool that is waiting. */
	qlog_registry->nprocesses--;
	if (pool->role != InvalidOid)
		qlog_registry->nhandling--;
	if (slot->state == QLOG_SLOT_LEAVING)
		qlog_registry->nleaving--;
	dlist_delete(&slot->of_pool);
	*slot = (QlogSlot) {.state = QLOG_SLOT_FREE};
	qlog_pool_review(pool);
	if (!dlist_is_empty(&qlog_registry->wanting))
		qlog_registry_look_at(0);
}

/*
 * Add `done` and `failed` jobs to the statistics of a handler of this database. `error` becomes
 * its last error, unless it is empty. Takes the state lock.
 */
void
qlog_registry_count(uint64 queue, QlogName group, uint32 done, uint32 failed, const char *error)
{
	QlogPool   *database;
	QlogRegistryHandler *handler;

	qlog_lock_state();
	database = qlog_pool_find(MyDatabaseId, InvalidOid);
	handler = database == NULL ? NULL : registry_get_handler(database, queue, group);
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

/* Return the bytes of QlogRegistry with its slots. The arrays of handlers and pools follow them. */
static Size
registry_fixed_size(void)
{
	return MAXALIGN(offsetof(QlogRegistry, slots) + (Size) max_worker_processes * sizeof(QlogSlot));
}

Size
qlog_registry_size(void)
{
	return add_size(registry_fixed_size(), mul_size(qlog_max_handlers(), sizeof(QlogRegistryHandler) + sizeof(QlogPool)));
}

/*
 * Attach to the registry's shared memory, and clear it if it is `fresh`. Zeros mean empty lists,
 * and times that make the launcher scan the queues at once.
 */
void
qlog_registry_init(void *block, bool fresh)
{
	qlog_registry = block;
	all_handlers = (QlogRegistryHandler *) ((char *) block + registry_fixed_size());
	all_pools = (QlogPool *) (all_handlers + qlog_max_handlers());
	qlog_watcher_woken = registry_on_wake;
	if (fresh)
		memset(block, 0, registry_fixed_size());
}
