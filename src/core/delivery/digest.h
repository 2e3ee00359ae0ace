/*
 * digest.h
 *		A 64-bit digest of the meaning of a queue's state, for comparing servers.
 *
 * The digest covers the definition, the grants, the groups, the partitions with the positions of
 * their kept messages, each group's progress, the flights with their attempts and leases, the
 * delayed messages and the dead letters. If no entry is undecided, it is the same for a running
 * server, for a replay of its entries and for a loaded checkpoint.
 *
 * So it leaves out everything that is lazy, timed or local: the moment at which a cursor is made,
 * a purge reaches a partition or ranges are merged, the order of lists, unswept objects, the due
 * time of a retry, the deadline of a lease, statistics and damage. It does not read the log, and
 * therefore covers neither the bytes of messages nor their dedup ids.
 *
 * The caller holds the state lock in either mode. Nothing in the state is changed.
 */
#ifndef QC_DELIVERY_DIGEST_H
#define QC_DELIVERY_DIGEST_H

#include "core/state/state.h"

/* The stages in which each partition is examined. */
typedef enum QcDigestStage
{
	QC_DIGEST_PARTITION,
	QC_DIGEST_RANGES,
	QC_DIGEST_STANDING,
	QC_DIGEST_FLIGHTS,
	QC_DIGEST_ITEMS
} QcDigestStage;

/* One pass over a queue. It holds no pointers, so the lock may be released between two steps. */
typedef struct QcDigest
{
	uint64_t	value;
	uint64_t	seq;			/* newest entry when the pass began */
	uint32_t	undecided;		/* entries of any queue that were not settled then */
	bool		disturbed;		/* an entry was applied or settled during the pass */

	/* The place at which the next step resumes. */
	QcDigestStage stage;
	uint64_t	partition;		/* id */
	uint64_t	group;			/* id */
	uint64_t	position;
} QcDigest;

/* Begin a pass with the queue's definition, grants and groups. */
extern void qc_digest_begin(QcState *st, const QcQueue *queue, QcDigest *digest);

/*
 * Examine up to `budget` further objects, and return true if the pass is complete. If the pass was
 * disturbed, its value may mix several states of the queue. A step ends before a sleeper. The
 * caller first rouses the partition after qc_digest_passed.
 */
extern bool qc_digest_step(QcState *st, const QcQueue *queue, QcDigest *digest, uint32_t budget);

/* The id up to which the pass has finished with the partitions. */
static inline uint64_t
qc_digest_passed(const QcDigest *digest)
{
	return digest->partition - (digest->stage != QC_DIGEST_PARTITION);
}

#endif							/* QC_DELIVERY_DIGEST_H */
