/*
 * limit_walk.h
 *		How close each resource is to the point at which calls are slowed or refused, or messages removed.
 *
 * This is the one list of such resources. qlog_limits, qlog_health and qlog_check_setup read it, and
 * the metrics, alerts and report read those views. Limits on the size of a single call are not listed.
 * The caller has passed the gate and holds no lock.
 */
#ifndef QLOG_FIGURES_LIMIT_WALK_H
#define QLOG_FIGURES_LIMIT_WALK_H

#include "pg/figures/stat_copy.h"

/* What to do for a queue that has used up its share of the memory. */
#define QLOG_FINISH_OR_RAISE(setting) \
	"Let the consumers finish the leased, retrying and delayed messages of that queue, or raise " setting " and restart."

/* RESOURCE(NAME, "name", what to do if it runs short). The first ones belong to the server, the others to a queue. */
#define QLOG_RESOURCE_LIST(RESOURCE) \
	RESOURCE(STATE_MEMORY, "state_memory", "Raise qlog.state_memory and restart, on the standbys first.") \
	RESOURCE(DEDUP_MEMORY, "dedup_memory", "Raise qlog.dedup_memory and restart, on the standbys first.") \
	RESOURCE(DISK, "disk", "Make room on that file system.") \
	RESOURCE(CHECKPOINT_STORE, "checkpoint_store", "Raise qlog.checkpoint_max_size and reload.") \
	RESOURCE(WAITERS, "waiters", "Raise qlog.max_waiters and reload.") \
	RESOURCE(MEMORY, "memory", QLOG_FINISH_OR_RAISE("qlog.state_memory")) \
	RESOURCE(MAX_BYTES, "max_bytes", "Let the consumers finish more messages, or raise that option.") \
	RESOURCE(RETENTION, "retention", "Let the consumers finish more messages, or raise that option.") \
	RESOURCE(RETENTION_BYTES, "retention_bytes", "Let the consumers finish more messages, or raise that option.") \
	RESOURCE(LEASES, "leases", "Let the consumers answer their leases, or raise qlog.max_leases_per_cursor and restart.") \
	RESOURCE(CONSUMER_GROUPS, "consumer_groups", "Unsubscribe the groups that are not needed. Those with unfinished messages or dead letters need force, which removes their messages for good.") \
	RESOURCE(GRANTS, "grants", "Grant the privileges to a role, and the role to its members.")

typedef enum QlogResource
{
#define QLOG_RESOURCE_ENUM(NAME, name, hint) QLOG_RESOURCE_##NAME,
	QLOG_RESOURCE_LIST(QLOG_RESOURCE_ENUM)
#undef QLOG_RESOURCE_ENUM
	QLOG_RESOURCE_COUNT
} QlogResource;

/* The use of one resource. */
typedef struct QlogLimit
{
	QlogResource resource;
	const char *name;
	const char *hint;
	uint64		queue;			/* id, or 0 for the server */
	Oid			database;		/* of the queue */
	const QlogStatName *queue_name; /* valid until the visitor returns */
	QlogAgeAllowance *allowance;	/* for the ages of that queue, and valid as long */
	int64		used;			/* bytes, seconds or objects */
	int64		capacity;
	double		ratio;			/* from 0 to 1, and 1 whenever the limit is in force */
	int64		last_removal;	/* of unread messages by retention since the start, or 0 */
} QlogLimit;

typedef void (*QlogLimitVisitor) (void *context, const QlogLimit *limit);

/*
 * Visit the resources of these queues. Limits that are not set are left out.
 * Takes the state lock in shared mode, and may read a few records of each queue.
 */
extern void qlog_visit_queue_limits(const uint64 *ids, uint32 n, QlogLimitVisitor visit, void *context);

/* Likewise for the resources of the server. This looks at the queues of all databases. */
extern void qlog_visit_server_limits(QlogLimitVisitor visit, void *context);

/* Return a ceiling that is enough for a standby or a restore, or 0 if they need no growth. Takes the state lock in shared mode. */
extern uint64 qlog_memory_for_copies(void);

#endif							/* QLOG_FIGURES_LIMIT_WALK_H */
