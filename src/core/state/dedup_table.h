/*
 * dedup_table.h
 *		The part of QcState that holds the dedup ids (dedup.h).
 */
#ifndef QC_STATE_DEDUP_TABLE_H
#define QC_STATE_DEDUP_TABLE_H

#include "core/format/frame.h"
#include "core/state/links.h"

#define QC_RUNS_MAX			64
#define QC_MERGES_MAX		4
#define QC_RUN_PAGE_CELLS	18
#define QC_DEDUP_STEPS		8
#define QC_DEDUP_STRIPES	1024
#define QC_DEDUP_POSITIONS	UINT64_C(0x3fffffffffffffff)	/* the bits that a cell has for one */

/* A hash of the partition and the dedup id. The high half of the first word is its *prefix*. */
typedef struct QcDedupKey
{
	uint64_t	word[2];
} QcDedupKey;

typedef enum QcDedupKind
{
	QC_DEDUP_PUSHED,
	QC_DEDUP_MOVED,				/* a copy, whose commit has no claim */
	QC_DEDUP_FORGOTTEN			/* no older cell of the key counts; none is made any more */
} QcDedupKind;

/* One message with a dedup id. */
typedef struct QcDedupCell
{
	QcDedupKey	key;
	uint8_t		id[QC_ID_SIZE]; /* of the message */
	int64_t		pushed_at;		/* where its window begins */
	uint64_t	partition;		/* or delay side queue, that holds the message */
	uint64_t	position:62;
	uint64_t	kind:2;			/* QcDedupKind */
} QcDedupCell;

/* The ids of all records that were created before `at` are known, by a clock with these steps. */
typedef struct QcRunCoverage
{
	int64_t		at;
	int64_t		back_at;
	int64_t		ahead_at;
} QcRunCoverage;

/* A file of cells in the order of their keys (core/dedup/run_file.h). */
typedef struct QcDedupRun
{
	uint64_t	id;				/* names the file */
	uint64_t	cells;
	uint32_t	homes;			/* pages over which the prefixes are spread */
	uint32_t	pages;			/* of the file: the sieve, the homes and their overflow */
	uint64_t	seq;			/* it reflects no later entry */
	uint64_t	epoch;			/* in force at that seq; only in LIST, and 0 if unknown */
	QcRunCoverage coverage;		/* of this run and the older ones together */
	uint64_t	end;			/* its cells had lower numbers in the ring */
	uint64_t	damaged;
} QcDedupRun;

/* One page of a run. */
typedef struct QcRunPage
{
	uint64_t	checksum;
	uint64_t	count;
	union
	{
		QcDedupCell cells[QC_RUN_PAGE_CELLS];
		uint8_t		bits[QC_RUN_PAGE_CELLS * sizeof(QcDedupCell)];	/* of the sieve */
	};
} QcRunPage;

/* A run that is being written. */
typedef struct QcRunWriter
{
	QcDedupRun	run;
	QcRunPage	page;			/* follows the run's pages, and may get more cells */
	QcRunPage	sieve;			/* the same for the sieve */
	uint32_t	sieves;			/* its finished pages */
} QcRunWriter;

/* A merge of adjacent runs. It is shared, so that any process can take its next step. */
typedef struct QcRunMerge
{
	uint32_t	first;
	uint32_t	count;
	uint64_t	prefix;			/* lower ones are done */
	bool		mends;			/* it has all runs up to its last, and reads the logs for damaged
								 * ones */
	QcRunWriter writer;
} QcRunMerge;

/*
 * A large step back of the clock since the start. The times before and after it overlap, so only
 * their numbers tell the cells apart.
 */
typedef struct QcDedupStep
{
	uint64_t	end;			/* cells with lower numbers were made before it */
	int64_t		offset;			/* from the monotonic clock, before it */
	int64_t		behind_to;		/* times up to this one predate an earlier jump forward */
	int64_t		jump;			/* ... of this size */
} QcDedupStep;

/* The ring, the claims, the runs and their filter. No checkpoint holds any of it. */
typedef struct QcDedups
{
	/* The ring has the cells with the numbers [tail, head). Numbers begin at 1. */
	uint64_t	head;
	uint64_t	tail;
	uint32_t	credited;
	uint32_t	capacity;
	uint64_t	slots;			/* byte offsets in the block */
	uint64_t	buckets;
	QcTable		claims;
	uint32_t	stripes[QC_DEDUP_STRIPES];	/* the process that claims all ids of these queues */
	uint32_t	nsteps;
	QcDedupStep steps[QC_DEDUP_STEPS];	/* oldest first */
	int64_t		offset;			/* from the monotonic clock now, if there are steps */

	uint64_t	filter;			/* byte offset in the block */
	uint32_t	filter_small;	/* its blocks while there are few ids */
	uint32_t	filter_room;	/* ... and from then on */
	uint32_t	filter_blocks;	/* one of these two; changes under the state lock */
	uint32_t	filter_next;	/* the block at which a refresh goes on; filter_blocks = none */
	uint64_t	filter_ids;		/* entered since the last refresh began, or found by it */

	bool		followed;		/* a follower has entered the ids of all entries */
	bool		incomplete;		/* the start has yet to enter some ids, or could not */
	uint64_t	node_id;
	uint64_t	next_run;
	int64_t		sampled_at;		/* when the runs were last searched for expired cells */
	uint32_t	nruns;
	QcDedupRun	runs[QC_RUNS_MAX];	/* oldest first */
	uint32_t	nmerges;
	QcRunMerge	merges[QC_MERGES_MAX];	/* under way, in the order of their runs */
} QcDedups;

#endif							/* QC_STATE_DEDUP_TABLE_H */
