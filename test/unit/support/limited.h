/*
 * limited.h
 *		A queue with limits, whose partitions may sleep, and pops that obey the limits as the server's do.
 *
 * The queue has the id 1. Key 0 is its default partition, and the other keys are named ones.
 */
#ifndef LIMITED_H
#define LIMITED_H

#include "machine.h"

#include "core/delivery/pop.h"

#define LIMITED_ANY			UINT32_MAX	/* in place of a key */
#define LIMITED_BATCH_MAX	16
#define LIMITED_PROCESSES	6
#define LIMITED_LEASE_US	(2 * QC_SECOND)
#define LIMITED_ID(key)		(101 + (uint64_t) (key))

/* The result of a pop. */
typedef struct LimitedLease
{
	uint64_t	id;
	uint32_t	count;
	uint32_t	nruns;
	QcRun		runs[LIMITED_BATCH_MAX];
} LimitedLease;

/* Begin with so many keys, without messages and without a limit of retries. */
extern void limited_begin(Machine *m, uint32_t keys, uint64_t state_bytes);
extern QcQueue *limited_queue(Machine *m);
extern QcGroup *limited_group(Machine *m);

/* Return the group's cursor for a key, which is roused if it sleeps. */
extern QcCursor *limited_cursor(Machine *m, uint32_t key);

/* Commit a new value of an option. */
extern void limited_set(Machine *m, QcOption option, int64_t value);

/* Commit a transaction that has one effect, with at most one item. */
extern void limited_commit(Machine *m, QcEffectKind kind, const void *fixed, const void *item, size_t size);

/* Log an effect without items that is in force at once. */
extern void limited_log(Machine *m, QcEffectKind kind, const void *fixed);

/* Pop up to `batch` messages, without committing. */
extern LimitedLease limited_pop(Machine *m, uint32_t key, uint32_t batch);

/* Move the group back to the first message of each key. */
extern void limited_seek_to_start(Machine *m);

/* Take a checkpoint, and put all partitions to sleep that can. */
extern void limited_sleep(Machine *m);

/* Lose all that is not stored, and begin to serve again. */
extern void limited_crash(Machine *m);

#endif							/* LIMITED_H */
