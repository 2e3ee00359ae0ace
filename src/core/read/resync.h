/*
 * resync.h
 *		Searching for the next record behind a place where one should stand and none does.
 *
 * Stands here once: recovery, verification, and qlog_dump must agree on what is a torn tail and what is damage.  The broken record's own
 * length goes first, when it leads to an intact record; otherwise every byte may begin one.	A candidate is believed when kind, counts
 * and seq are possible and the checksum is right under the file's salt; the cheap tests come first, or random bytes would cost a
 * checksum over megabytes at every position.
 */
#ifndef QC_READ_RESYNC_H
#define QC_READ_RESYNC_H

#include "core/format/record.h"

/* Bytes [position, position + len) of the file, which has them, in place until the next call. */
typedef QcStatus (*QcResyncBytes) (void *context, uint64_t position, size_t len,
								   const uint8_t **bytes, QcError *err);

typedef struct QcResync
{
	uint64_t	end;			/* of the file, or of its part that is read */
	uint64_t	last_seq;		/* no record behind the place is older */
	uint64_t	salt;
	QcResyncBytes bytes;
	void	   *context;
} QcResync;

/* The first intact record at or behind a place. QC_OK and *found, UINT64_MAX when there is none. */
extern QcStatus qc_resync_from(const QcResync *resync, uint64_t from, uint64_t *found, QcError *err);

/* The same behind a place where something stands that is no record. */
extern QcStatus qc_resync_behind(const QcResync *resync, uint64_t bad, uint64_t *found, QcError *err);

#endif							/* QC_READ_RESYNC_H */
