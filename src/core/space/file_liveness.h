/*
 * file_liveness.h
 *		Looking at a log file: what it holds, and how much of that is still needed.
 *
 * The records are known from the file's index, the state says which of them are needed (live.h).  An answer is of the moment: what
 * was not needed stays so, what was needed may not be any more.
 *
 * The state lock is taken in pieces, through functions of the caller, who holds none.  Allocates (malloc); for workers and views.
 */
#ifndef QC_SPACE_FILE_LIVENESS_H
#define QC_SPACE_FILE_LIVENESS_H

#include "core/read/read.h"
#include "core/space/live.h"

/* How the caller takes the state lock. */
typedef struct QcStateLock
{
	void	   *context;
	void		(*share) (void *context);
	void		(*lock) (void *context);
	void		(*unlock) (void *context);	/* either of them */
} QcStateLock;

typedef struct QcLiveness
{
	QcState    *st;
	QcReadCache *cache;
	const QcStateLock *lock;
	uint64_t	log;
	uint64_t	file;
	const QcReadIndex *index;	/* in the cache: until that reads something else */
	bool		checked;		/* the index is the .qidx, whose checksum is right; otherwise it
								 * was made from headers that nobody has checked */
	uint64_t	size;			/* of the file */
	uint64_t	length;			/* of its written part */
	uint32_t	records;		/* with messages */
	uint32_t	live_records;	/* of these, needed */
	uint64_t	live_bytes;
	QcLive		held;			/* why the first of these is needed; QC_LIVE_NOT = none is */
	uint8_t    *answers;		/* QcLive of each entry of the index */
	size_t		answers_cap;
} QcLiveness;

extern void qc_liveness_init(QcLiveness *look, QcState *st, QcReadCache *cache, const QcStateLock *lock);
extern void qc_liveness_end(QcLiveness *look);

/*
 * Look at a file. now: wall clock, microseconds.  QC_DAMAGED: its records cannot be followed to the end; QC_MISSING: it is gone;
 * QC_FULL: no memory.
 */
extern QcStatus qc_liveness_scan(QcLiveness *look, uint64_t log, uint64_t file, int64_t now, QcError *err);

/* Name of an answer, for views: "messages", "dedup ids", ...; NULL for QC_LIVE_NOT. */
extern const char *qc_live_name(QcLive live);

#endif							/* QC_SPACE_FILE_LIVENESS_H */
