/*
 * play.h
 *		Logging and deciding the transactions of random work, on the server of fixture.h.
 */
#ifndef PLAY_H
#define PLAY_H

#include "core/state/state.h"

#define CLOCK		INT64_C(2000000)	/* as run_recovery has it: nothing is due in between */
#define QUEUES_MAX	12
#define PARTITIONS_MAX 60
#define LEASES		10
#define OPENS_MAX	5

/* The objects that the random work has made, and its open transactions. */
typedef struct Play
{
	uint64_t	random;
	bool		late;			/* outcomes are logged later than they take effect */
	QcRef		syncing;		/* a queue-only entry that is not settled yet, or 0 */
	uint64_t	xid;
	uint64_t	lease;			/* id of the newest lease: none is used twice */
	uint64_t	leases[LEASES];
	uint32_t	nopen;
	uint64_t	open[OPENS_MAX];	/* seqs of entries that are not decided */
	uint64_t	purges[OPENS_MAX];	/* queue that they purge, 0 = none */
	uint64_t	purged[OPENS_MAX];	/* ... and partition, 0 = all */
	uint64_t	alters[OPENS_MAX];	/* queue that they define anew */
	uint32_t	nqueues;
	uint64_t	queues[QUEUES_MAX];
	uint32_t	npartitions;
	uint64_t	partitions[PARTITIONS_MAX];
} Play;

extern Play play;

/* A random number below the bound. */
extern uint64_t below(uint64_t bound);

/* Log the staged work: as given, as an immediate entry, or as an open joint entry. False if it is refused. */
extern bool log_staged(uint64_t xid, bool immediate);
extern void log_at_once(void);
extern bool log_joint(void);

/* Log the staged work as a transaction of either kind. */
extern void log_any(void);

/* Settle the queue-only entry that waits for its sync, if there is one. */
extern void finish_sync(void);

/* Commit or roll back one of the open joint transactions. */
extern void decide_one(void);

/* Log up to `max` of the outcomes that have taken effect, as a guard does. */
extern void log_decisions(uint32_t max);

/* A random live queue or group, or NULL, and a random ordinary partition. */
extern QcQueue *some_queue(void);
extern QcGroup *some_group(const QcQueue *queue);
extern QcPartition *some_partition(const QcQueue *queue);

#endif							/* PLAY_H */
