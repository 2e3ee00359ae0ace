/*
 * registry.h
 *		The handlers that the server runs, the databases that have work, and the processes for both.
 *
 * A process can serve only the role and the database with which it has connected. The processes that share these two
 * are a worker pool. The pool without a role stands for the database itself. It has at most one process, which loads the
 * handlers and does the work of the schedules.
 *
 * A handler that could use another worker waits for messages as a session does (core/state/wait.h), through a waiter
 * of its own, the watcher. Once woken, the handler is ready and queues up in its pool. The pool calls an idle process,
 * or else queues up for the launcher (pg/worker/handlers.c) to start one. Pools are served in the order in
 * which they have asked. Within a pool, the ready handler that has used the least time comes first.
 *
 * The state lock guards all of this, and every function needs it exclusively unless it says otherwise. None raises.
 * Nothing is stored.
 */
#ifndef QLOG_SHARED_REGISTRY_H
#define QLOG_SHARED_REGISTRY_H

#include "postgres.h"

#include "lib/ilist.h"
#include "lib/pairingheap.h"

#include "pg/base/args.h"
#include "pg/shared/shmem.h"

#define QLOG_REGISTRY_TEXT_MAX 256
#define QLOG_REGISTRY_BUCKETS	1024

/* If processes are short, a pool waits this long before it takes one from another pool, which keeps it this long. */
#define QLOG_REGISTRY_SLICE_US INT64CONST(100000)

/* Why a handler or a pool cannot work, and when it will try again. */
typedef struct QlogBackoff
{
	int64		until;			/* monotonic; 0 if it may try now */
	int			pause_ms;		/* the last pause, which doubles with each failure in a row */
	char		reason[QLOG_REGISTRY_TEXT_MAX]; /* empty once it has worked */
	int64		shown_until;	/* monotonic: the reason is outdated after this time */
} QlogBackoff;

/* The processes of one role in one database, and their work. */
typedef struct QlogPool
{
	Oid			database;
	Oid			role;			/* InvalidOid for the database's own pool */
	dlist_node	of_bucket;		/* or of the free pools */
	dlist_node	of_all;
	dlist_node	of_wanting;
	bool		wants;			/* it is in QlogRegistry.wanting */
	int64		wants_since;	/* monotonic */
	dlist_head	processes;		/* the one that has worked last comes first */
	pairingheap ready;			/* handlers that wait for a process */
	int			nready;			/* their number; for a database, 1 while it is due */
	int64		used_us;		/* that of the handler which was served last */
	int			nhandlers;
	int			nworkers;		/* the sum of their workers */
	bool		is_unserved;	/* it counts in QlogRegistry.nunserved */
	QlogBackoff backoff;		/* after a process has failed */

	/* Only for a database. */
	dlist_head	handlers;		/* of all roles */
	TimestampTz due_at;			/* DT_NOEND if no pass is planned */
	uint64		flagged_queue;	/* the queue whose task flag was seen last */
	uint32		changes;		/* counts qlog_database_changed */
	uint32		loads;			/* counts the loads of its handlers that have begun */
	bool		stale;			/* its handlers must be loaded again */
	bool		overflows;		/* the last load has found no room for some */
	bool		has_jobs;		/* it seems to have qlog_jobs, and so needs no task flag to stay */
	TimestampTz upkeep_at;		/* these four belong to upkeep_call.c, and begin as 0 */
	int			upkeep_watch;
	TimestampTz upkeep_fails_since;
	bool		upkeep_is_read_only;
} QlogPool;

typedef enum QlogRegistryState
{
	QLOG_REGISTRY_RESTING,		/* it has all the workers that it may have, or its queue is gone */
	QLOG_REGISTRY_WATCHING,		/* its watcher is listed with the group */
	QLOG_REGISTRY_READY,		/* in its pool's heap */
	QLOG_REGISTRY_PAUSED,		/* in QlogRegistry.paused, until backoff.until */
	QLOG_REGISTRY_SERIAL		/* likewise, but only while it has a worker: see serial_until */
} QlogRegistryState;

/* One handler. */
typedef struct QlogRegistryHandler
{
	uint64		queue;
	QlogPool   *database;		/* NULL once it is removed; its last worker frees it */
	QlogPool   *pool;			/* NULL if it is removed or not loaded yet */
	dlist_node	of_bucket;		/* or of the free handlers */
	dlist_node	of_database;
	dlist_node	of_state;
	pairingheap_node of_ready;
	QlogRegistryState state;
	int			workers;
	int			batch;
	int			running;
	int64		used_us;		/* the time of its transactions; one that is running counts as
								 * xact_us */
	int64		xact_us;		/* the length of its last transaction */
	int64		ready_since;	/* monotonic */
	int			contention;		/* rises with conflicts, and falls with successes */
	int64		serial_until;	/* monotonic: so long it gets only one worker, because its jobs
								 * conflict */
	int64		serial_us;		/* the length of that period; 0 once the contention is over */
	int			own_errors[16]; /* the latest SQLSTATEs that were the first error of a process */
	uint32		load;			/* the last load of the database that has seen it */
	uint32		changes;		/* those of the database when that load began */
	uint64		done;
	uint64		failed;
	uint16		group_len;
	char		group[QLOG_NAME_MAX];
	char		last_error[QLOG_REGISTRY_TEXT_MAX];
	QlogBackoff backoff;
} QlogRegistryHandler;

typedef enum QlogSlotState
{
	QLOG_SLOT_FREE,
	QLOG_SLOT_STARTING,			/* requested, and not connected yet */
	QLOG_SLOT_CALLED,			/* it is about to look for work */
	QLOG_SLOT_BUSY,
	QLOG_SLOT_IDLE,
	QLOG_SLOT_LEAVING
} QlogSlotState;

/* One process of a pool. */
typedef struct QlogSlot
{
	QlogSlotState state;
	uint32		number;			/* of the request, by which its process recognizes it */
	pid_t		pid;			/* 0 until the process runs */
	uint32		waiter;			/* its first one (wait.h) */
	int64		since;			/* monotonic: when it was requested, and later when it had
								 * connected */
	QlogPool   *pool;
	dlist_node	of_pool;
	QlogRegistryHandler *handler;	/* that it is running */
	int64		xact_began;		/* monotonic */
	int64		xact_charged_us;	/* what the transaction has added to used_us so far */
} QlogSlot;

/* The root of the registry, with the counts of its processes. */
typedef struct QlogRegistry
{
	int64		look_at;		/* monotonic: when the launcher must look next; it reads this
								 * without the lock */
	int64		scan_at;		/* when it must search all queues for task flags */
	int			limit;			/* of processes, as the launcher has worked it out */
	int			nprocesses;
	int			nhandling;		/* those that run handlers */
	int			nleaving;
	int			nworkers;		/* the sum over all handlers */
	int			nunserved;		/* pools whose handlers have workers, but that have no process */
	int			nsubscriptions; /* enabled ones, as a process of a pool has last counted them */
	bool		no_slot;		/* the postmaster has refused the last request */
	uint32		requests;
	dlist_head	pools;
	dlist_head	wanting;		/* pools that need another process */
	dlist_head	paused;			/* handlers */

	/* The memory of handlers and pools is touched only when it is needed. */
	uint32		used_handlers;
	uint32		used_pools;
	dlist_head	free_handlers;
	dlist_head	free_pools;
	dlist_head	handler_buckets[QLOG_REGISTRY_BUCKETS];
	dlist_head	pool_buckets[QLOG_REGISTRY_BUCKETS];
	QlogSlot	slots[FLEXIBLE_ARRAY_MEMBER];	/* max_worker_processes */
} QlogRegistry;

extern QlogRegistry *qlog_registry;

/* Return the bytes of shared memory. This runs before there is a lock. */
extern Size qlog_registry_size(void);
extern void qlog_registry_init(void *block, bool fresh);

/* Has no database a task flag or upkeep? This needs no lock. */
static inline bool
qlog_registry_is_empty(void)
{
	return dlist_is_empty(&qlog_registry->pools);
}

/* Handlers leave one process to the databases, so that ticks go on while all handlers hang. */
static inline int
qlog_registry_handling_max(void)
{
	return Max(qlog_registry->limit - 1, 1);
}

/* Return the background workers that the subscriptions of logical replication may need. This needs no lock. */
extern int	qlog_registry_subscription_workers(void);

/* Have the launcher look at the registry at this monotonic time, or earlier. */
extern void qlog_registry_look_at(int64 at);

/* Note a failure, and pause for longer than after the last one. */
extern void qlog_backoff_begin(QlogBackoff *backoff, const char *reason);

/* Return false for nearly every pool that does not exist, and for none that does. This needs no lock. */
extern bool qlog_pool_may_exist(Oid database, Oid role);

/* Return a pool, or NULL. The shared lock is enough. */
extern QlogPool *qlog_pool_find(Oid database, Oid role);

/* Does the limit allow another process for this pool, and does the server seem to have a slot for it? */
extern bool qlog_pool_has_room(const QlogPool *pool);

/* Would it have room if this process left? */
extern bool qlog_pool_has_room_without(const QlogPool *pool, const QlogSlot *leaving);

/* Has the process taken the place that is kept for the pools without a process? */
extern bool qlog_slot_takes_spare_place(const QlogSlot *slot);

/* After any change of a pool: call its idle processes, ask for another one, or free the pool if nothing is left of it. */
extern void qlog_pool_review(QlogPool *pool);

/* Call a process if it is idle. */
extern void qlog_slot_call(QlogSlot *slot);

/* Free the slot of a process that has ended. If it has failed, what it was doing is held for that reason; else pass NULL. */
extern void qlog_slot_release(QlogSlot *slot, const char *failure);

/* Put a database in the registry if it is missing, and have its handlers loaded again. */
extern void qlog_database_changed(Oid database);

/* Plan a pass of the database's process for this time at the latest. */
extern void qlog_database_due(QlogPool *database, TimestampTz at);

/* Remove a database that has no process, with its handlers. */
extern void qlog_database_forget(QlogPool *database);

/* Return a handler, or NULL. The shared lock is enough. */
extern QlogRegistryHandler *qlog_registry_find(uint64 queue, QlogName group);

/*
 * Add a handler or change it, during a load that has begun at this count of changes. Returns false if the registry has
 * no room for it.
 */
extern bool qlog_registry_put(QlogPool *database, uint32 changes, uint64 queue, QlogName group, Oid role, int workers, int batch);

extern void qlog_registry_remove(QlogRegistryHandler *handler);

/* Let the slot's process begin a transaction of the first ready handler of its pool, and end that transaction. */
extern void qlog_registry_take(QlogSlot *slot, int64 now);
extern void qlog_registry_give_back(QlogSlot *slot, int64 now);

/* Before the end of a transaction: note that it has done jobs, or has met a conflict, which may be the first of its message. */
extern void qlog_registry_note_success(QlogRegistryHandler *handler);
extern void qlog_registry_note_conflict(QlogSlot *slot, bool is_first, int64 now);

/* Give a handler no further transaction until backoff.until, and end that pause. */
extern void qlog_registry_pause(QlogRegistryHandler *handler);
extern void qlog_registry_resume(QlogRegistryHandler *handler);

/*
 * Add to the counts of a handler of this database. An empty `error` leaves the last one. This is for a transaction outside
 * the background processes. It takes the state lock itself.
 */
extern void qlog_registry_count(uint64 queue, QlogName group, uint32 done, uint32 failed, const char *error);

#endif							/* QLOG_SHARED_REGISTRY_H */
