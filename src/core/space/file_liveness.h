/*
 * file_liveness.h
 *		How much of a log file is still needed.
 *
 * The file's index lists the records, and the state says which of them are needed (live.h). An
 * unneeded record stays unneeded, but a needed one may become unneeded at any time.
 *
 * The caller holds no lock; the state lock is taken for short holds through its callbacks. Reclaim
 * and the view of files call these functions, which use malloc.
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

/* The result of the last qc_liveness_scan(), and the means for the next one. */
typedef struct QcLiveness
{
	QcState    *st;
	QcReadCache *cache;
	const QcStateLock *lock;
	uint64_t	log;
	uint64_t	file;
	const QcReadIndex *index;	/* valid until the cache reads something else */
	bool		checked;		/* the index is the .qidx, whose checksum is right; otherwise it
								 * was made from headers that nobody has checked */
	uint64_t	size;			/* of the file */
	uint64_t	length;			/* of its written part */
	uint32_t	records;		/* with messages */
	uint32_t	live_records;	/* of these, needed */
	uint64_t	live_bytes;
	QcLive		held;			/* why the first needed record is; else QC_LIVE_NOT */
	uint8_t    *answers;		/* QcLive of each entry of the index */
	size_t		answers_cap;
} QcLiveness;

extern void qc_liveness_init(QcLiveness *scan, QcState *st, QcReadCache *cache, const QcStateLock *lock);
extern void qc_liveness_end(QcLiveness *scan);

/*
 * Judge each message record of a file. `now` is the wall clock in microseconds. Returns QC_DAMAGED
 * if the records cannot be followed to the end, QC_MISSING if the file is gone, and QC_FULL if
 * memory is short.
 */
extern QcStatus qc_liveness_scan(QcLiveness *scan, uint64_t log, uint64_t file, int64_t now, QcError *err);

/* Name of an answer, for views: "messages", "dedup ids", ...; NULL for QC_LIVE_NOT. */
extern const char *qc_live_name(QcLive live);

#endif							/* QC_SPACE_FILE_LIVENESS_H */
