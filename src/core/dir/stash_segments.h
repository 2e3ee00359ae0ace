/*
 * stash_segments.h
 *		The segments of the stash, into which redo copies qlog's WAL records.
 *
 * A segment is named after the end LSN of its first record, and is synced before the next one
 * begins. Records are in WAL order, each once: redo first cuts the stash back to the point from
 * which it will replay.
 *
 * One process writes (pg/log/stash.c) while another reads (core/recover). They share no lock,
 * because the reader stops at an LSN up to which the records are complete. core/format/walrec.h
 * has the bytes.
 */
#ifndef QC_DIR_STASH_SEGMENTS_H
#define QC_DIR_STASH_SEGMENTS_H

#include "core/base/io.h"
#include "core/format/legacy.h"
#include "core/format/logfile.h"
#include "core/format/walrec.h"

#define QC_STASH_DIRECTORY "replication"
#define QC_STASH_PREFIX "stash."
#define QC_STASH_SEGMENT_SIZE (16 * 1024 * 1024)

/* The end of the stash. Set io, salt and segment_size, and zero the rest. */
typedef struct QcStashWriter
{
	const QcIo *io;
	uint64_t	salt;			/* random, not 0 */
	uint64_t	segment_size;	/* a segment ends once it has this many bytes */
	uint64_t	size;			/* of the open segment, 0 = none is open */
	QcHandle	handle;
	char		path[QC_PATH_MAX];
} QcStashWriter;

/* A place in the stash, with its segment in memory. Set io, zero the rest, and free `bytes` at the end. */
typedef struct QcStashReader
{
	const QcIo *io;
	uint64_t	segment;		/* its name, 0 = before the first */
	char		path[QC_PATH_MAX];
	uint8_t    *bytes;
	size_t		cap;
	size_t		len;
	size_t		at;				/* of the next record, 0 = the header is not read yet */
	size_t		last;			/* of the record that was returned last */
	uint64_t	salt;
	uint8_t		carried[QC_LEGACY_CARRIED_SIZE];	/* the last body, if it had to be made */
} QcStashReader;

/* List the names of the segments in ascending order. The caller frees *segments. */
extern QcStatus qc_stash_list(const QcIo *io, uint64_t **segments, uint32_t *n, QcError *err);
extern void qc_stash_path(char path[QC_PATH_MAX], uint64_t segment);

/* Add up the sizes of the segments. Segments that vanish meanwhile do not count. */
extern QcStatus qc_stash_bytes(const QcIo *io, uint64_t *bytes, QcError *err);

/*
 * Durably remove the segments with names in [from, to). If `keep` is set, they are renamed to
 * *.damaged instead.
 */
extern QcStatus qc_stash_remove(const QcIo *io, uint64_t from, uint64_t to, bool keep, QcError *err);

/*
 * Return the next record, unless it ends after `limit`. It stays valid until the next call. The
 * result is QC_END if there is none yet, or only a torn tail. After QC_DAMAGED or QC_VERSION
 * the next call goes on behind the bad bytes.
 */
extern QcStatus qc_stash_next(QcStashReader *reader, uint64_t limit, QcStashRecord *record, QcError *err);

/*
 * Before a redo from `lsn`, durably cut off all later records and a torn tail. Damaged bytes that
 * had been synced are kept, and *damage describes the first.
 */
extern QcStatus qc_stash_rewind(const QcIo *io, uint64_t lsn, QcError *damage, QcError *err);

/* Append a record, make all records durable, or do that and close the segment. Errors are final. */
extern QcStatus qc_stash_append(QcStashWriter *writer, const QcStashRecord *record, QcError *err);
extern QcStatus qc_stash_sync(QcStashWriter *writer, QcError *err);
extern QcStatus qc_stash_close(QcStashWriter *writer, QcError *err);

#endif							/* QC_DIR_STASH_SEGMENTS_H */
