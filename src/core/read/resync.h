/*
 * resync.h
 *		Searching for the next intact record after a bad place.
 *
 * Recovery, verification and qlog_dump share this search, because they must agree on the
 * difference between a torn tail and damage. A candidate is accepted if its kind, counts and seq
 * are possible and its checksum is right under the file's salt. The cheap tests come first;
 * otherwise random bytes would cost a checksum over megabytes at every offset. No lock is needed.
 */
#ifndef QC_READ_RESYNC_H
#define QC_READ_RESYNC_H

#include "core/format/record.h"

/* Point *bytes at a range that lies within the file. It must stay valid until the next call. */
typedef QcStatus (*QcResyncBytes) (void *context, uint64_t position, size_t len,
								   const uint8_t **bytes, QcError *err);

/* The file to search, and the callback that reads it. */
typedef struct QcResync
{
	uint64_t	end;			/* of the file, or of its part that is read */
	uint64_t	last_seq;		/* a candidate must have at least this seq */
	uint64_t	salt;
	QcResyncBytes bytes;
	void	   *context;
} QcResync;

/* Set *found to the offset of the first intact record from `from` on, or to UINT64_MAX. */
extern QcStatus qc_resync_from(const QcResync *resync, uint64_t from, uint64_t *found, QcError *err);

/*
 * Likewise, after a bad place. The broken record's own length is tried first. If it does not lead
 * to an intact record, every offset after `bad` is tried.
 */
extern QcStatus qc_resync_behind(const QcResync *resync, uint64_t bad, uint64_t *found, QcError *err);

#endif							/* QC_READ_RESYNC_H */
