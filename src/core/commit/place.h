/*
 * place.h
 *		Giving an entry's records their places in the logs, and their bytes to the ring.
 *
 * Plans (sequence.c, fill.c) and the entries that come from the WAL (core/recover/restore.c) both
 * go this way. Records must be filled in the order in which they were placed.
 */
#ifndef QC_COMMIT_PLACE_H
#define QC_COMMIT_PLACE_H

#include "core/commit/ring.h"

/* The table of parts of a ring entry, which grows as the records get their places. */
typedef struct QcPlacer
{
	QcState    *st;
	QcRingEntry *entry;			/* the caller sets its nparts to n afterwards */
	uint64_t	segment_size;
	uint32_t	n;
	uint32_t	offset;
} QcPlacer;

/* The progress of filling a ring entry. */
typedef struct QcFiller
{
	QcState    *st;
	QcFiles    *files;
	QcRingEntry *entry;
	uint64_t	seq;			/* of its records */
	bool		big;			/* the records go straight to the files */
	uint32_t	next;			/* part */
	QcError    *err;
} QcFiller;

/* The most files that so many bytes of records can begin in one log. Each header is a part. */
static inline uint32_t
qc_place_rolls(uint64_t bytes, uint64_t segment_size)
{
	return 2 + (uint32_t) (bytes / (segment_size / 2 - QC_FILE_HEADER_SIZE));
}

/*
 * Turn log credit into a place for one record and add its part, preceded by a part for the file
 * header if the record begins a file. Needs the exclusive state lock.
 */
extern QcPlace qc_place_record(QcPlacer *p, QcLog *log, uint32_t size);

/* Fill in the next unsalted record. Only a big entry can fail. Needs no lock. */
extern QcStatus qc_place_fill(QcFiller *f, uint8_t *bytes);

#endif							/* QC_COMMIT_PLACE_H */
