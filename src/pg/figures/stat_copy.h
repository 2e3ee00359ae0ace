/*
 * stat_copy.h
 *		Copies of the figures of queues, consumer groups, partitions and leases, for the views.
 *
 * One hold of the shared state lock copies all groups of a queue (at most 64), or a slice of
 * the other objects. The cost of a group does not depend on the number of partitions, because its
 * oldest message is sought in a bounded number of them (core/delivery/view.h).
 */
#ifndef QLOG_FIGURES_STAT_COPY_H
#define QLOG_FIGURES_STAT_COPY_H

#include "pg/figures/ages.h"
#include "pg/shared/consumers.h"

#include "core/delivery/view.h"
#include "core/state/concurrency.h"
#include "core/state/walk.h"

/* A queue's name, and the fields that decide which roles may see it. */
typedef struct QlogStatName
{
	Oid			owner;
	uint8		flags;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
} QlogStatName;

/* A consumer group's figures, copied under the state lock. */
typedef struct QlogStatGroup
{
	uint64		id;
	uint64		queue;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
	uint64		lag;
	QcBacklog	backlog;
	uint64		leased;
	uint64		acked;
	uint64		redelivered;
	int64		last_pop;
	int64		last_poll;		/* the last pop or wait, or 0 */
	uint32		waiting;		/* sessions */
	uint32		in_flight;
	uint32		failures;		/* as in QcGroup */
	int64		last_failure;
	bool		was_refused;
	bool		has_held_keys;
	int64		outage_us;		/* qc_back_off_duration */
	int64		back_off_us;	/* the rest of the group's pause, or 0 */
	int64		leased_since;	/* when its oldest lease was taken, or 0 */
	uint64		dead;			/* letters */
	int64		last_death;
	uint64		full;
	bool		is_paused;		/* by a pause of its own */
	uint64		own_options;	/* QC_OPTION_BITs */
	QcOptions	options;		/* its own, and the queue's for the rest */
	const char *at_limit;		/* the option that keeps all messages from it, or NULL */
	bool		held_up;		/* some partition may be blocked for it */
} QlogStatGroup;

/* The messages that wait for a consumer of a group (core/delivery/overdue.h). */
typedef struct QlogStatOverdue
{
	int64		since;			/* wall clock; PG_INT64_MAX if none waits */
	uint64		split;			/* this and the rest as in QcOverdue */
	uint64		behind_split;
	bool		awaits_token;
	bool		awaits_place;
	bool		is_outranked;	/* that message waits for others of a higher priority */
} QlogStatOverdue;

/* A partition's figures, copied under the state lock. `blocked` refers to an unsettled push. */
typedef struct QlogStatPartition
{
	uint64		id;
	uint16		name_len;
	char		name[QLOG_NAME_MAX];
	uint64		first;
	uint64		next;
	QcBacklog	backlog;		/* of all groups */
	QcBlock		block;			/* of the group that was asked for */
	uint64		bytes;
	int64		last_push;
	bool		blocked;
	uint32		blocker;		/* pid, or 0 if prepared or from before a crash */
	int64		blocked_since;	/* 0 = not known */
} QlogStatPartition;

/* A queue's figures, copied under the state lock. */
typedef struct QlogStatQueue
{
	QcQueue		queue;
	char		name[QLOG_NAME_MAX];
	QcBacklog	backlog;
	uint64		depth;
	uint64		leased;
	uint64		waiting;
	uint64		nwaiters;		/* processes that wait for messages */
	uint64		wakeups;
	bool		has_next;
	QlogLocation next;			/* the message that the default group's next pop takes first */
	int64		named_next_by;	/* without that group: some group's next message is no newer, or 0 */
	uint64		bytes;			/* written into its log */
	uint64		live_bytes;		/* of messages that are not done */
} QlogStatQueue;

/* A lease and its names, copied under the state lock. */
typedef struct QlogStatLease
{
	QcLease		lease;
	QlogConsumer consumer;		/* its role is invalid if it is unknown */
	Oid			database;
	uint64		queue_id;
	Oid			owner;
	uint8		flags;
	char		queue[QLOG_NAME_MAX];
	uint16		queue_len;
	char		group[QLOG_NAME_MAX];
	uint16		group_len;
	char		partition[QLOG_NAME_MAX];
	uint16		partition_len;
} QlogStatLease;

/* A walk over all leases, or those of one queue. It may meet a lease more than once. */
typedef struct QlogStatLeaseWalk
{
	uint64		queue;			/* or 0 for all */
	uint64		group;			/* of that queue; the walk goes through its groups by their ids */
	uint64		last[QC_WALK_SLICE];	/* ids of the leases of the last hold */
	uint32		nlast;
	QlogStatLease rows[QC_WALK_SLICE];
	uint32		nrows;
} QlogStatLeaseWalk;

/* Find a queue and copy its name, or return NULL if it is gone. The caller holds the state lock. */
extern const QcQueue *qlog_stat_copy_name(uint64 id, QlogStatName *name);

/*
 * Find out when the group's oldest unfinished message was pushed, or return PG_INT64_MAX. Like the next two functions,
 * it takes the state lock in shared mode, and draws on the allowance.
 */
extern int64 qlog_stat_oldest(const QlogStatGroup *row, QlogAgeAllowance *allowance);

/* The same for the oldest of the messages that the next pops of the queue's groups take first. */
extern int64 qlog_stat_oldest_next(uint64 id, QlogAgeAllowance *allowance);

/*
 * Find out since when a message has waited for a group of the queue `id`. With any_message, find the push of the
 * oldest unfinished one in all partitions with flights. Takes the state lock in shared mode, once for each slice of them.
 */
extern QlogStatOverdue qlog_stat_overdue(uint64 id, const QlogStatGroup *row, bool any_message, QlogAgeAllowance *allowance);

/*
 * Copy the listed queues that still exist, and return their number. Takes the state lock in shared
 * mode.
 */
extern uint32 qlog_stat_copy_queues(const uint64 *ids, uint32 n, QlogStatQueue *rows);

/* Copy up to QC_WALK_SLICE more leases, or return false at the end. Takes the state lock in shared mode. */
extern bool qlog_stat_copy_leases(QlogStatLeaseWalk *walk);

/* Copy one lease, or return false if the walk would not show it. Takes the state lock in shared mode. */
extern bool qlog_stat_copy_lease(uint64 id, QlogStatLease *row);

/*
 * Copy the live groups of a queue, at most QC_GROUPS_MAX, and return their number. Takes the state
 * lock in shared mode.
 */
extern uint32 qlog_stat_copy_groups(uint64 id, QlogStatName *name, QlogStatGroup *rows);

/*
 * Copy up to QC_WALK_SLICE partitions that follow the one with id `after`, or the first ones if it is 0.
 * Side queues are left out. Returns 0 at the end. Takes the state lock in shared mode.
 */
extern uint32 qlog_stat_copy_partitions(uint64 id, uint64 after, const QlogStatGroup *only, QlogStatName *name, QlogStatPartition *rows);

#endif							/* QLOG_FIGURES_STAT_COPY_H */
