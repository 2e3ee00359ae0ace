/*
 * tally.h
 *		A tally: what the jobs of one consumer group have done in one hour. The files of totals consist of tallies.
 *
 * A tally has a count for each slot that is in use. The first slots are the outcomes. The others are the buckets of a histogram
 * of the time from a pop to its answer. Each power of two of microseconds has eight buckets.
 *
 * In the body of a block, a tally is the hour since the Unix epoch, the queue, the group, the number of counts, and each
 * slot with its count. These are varints and a string (varint.h). The block has no words.
 */
#ifndef QC_PAST_TALLY_H
#define QC_PAST_TALLY_H

#include "core/past/row.h"

#define QC_TALLY_FIRST_BUCKET	16	/* leaves room for further outcomes */
#define QC_TALLY_SLOTS			(QC_TALLY_FIRST_BUCKET + 8 * 46)	/* for up to eight years */
#define QC_TALLY_ENCODED_MAX	(300 + 12 * QC_TALLY_SLOTS)

/* One count of a tally. */
typedef struct QcTallyCount
{
	uint64_t	count;
	uint16_t	slot;
} QcTallyCount;

/* The pointers are borrowed. The counts are in no order, and no slot has two. */
typedef struct QcTally
{
	uint32_t	hour;
	uint32_t	ncounts;
	uint64_t	queue;
	QcStr		group;
	QcTallyCount *counts;
} QcTally;

/* Return the slot of a time from a pop to its answer. */
extern uint16_t qc_tally_bucket(int64_t held_us);

/* Return the time that this share of the answers does not exceed, give or take 7%. Returns -1 if there are none. */
extern int64_t qc_tally_quantile(const QcTally *tally, double share);

/* Encode a tally, and return the end of it. */
extern uint8_t *qc_tally_put(uint8_t *at, const QcTally *tally);

/* Decode the next tally. Its counts go into `room`. Returns false if it is malformed. */
extern bool qc_tally_get(QcReader *r, QcTally *tally, QcTallyCount room[QC_TALLY_SLOTS]);

#endif							/* QC_PAST_TALLY_H */
