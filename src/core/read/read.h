/*
 * read.h
 *		Reading messages: from a partition and a position to the decoded frame.
 *
 * Each process has its own cache, and no lock is held. The last record stays decoded, so a run of
 * messages costs one read and one decompression per record. The buffers come from the caller's
 * allocator and grow to the size of the largest record.
 */
#ifndef QC_READ_READ_H
#define QC_READ_READ_H

#include "core/commit/plan.h"
#include "core/format/frame.h"
#include "core/format/record.h"
#include "core/read/cell_search.h"
#include "core/state/index.h"

#define QC_READ_INDEXES	4

/* The index of a log file in memory, loaded from its .qidx or built from its record headers. */
typedef struct QcReadIndex
{
	uint64_t	log;
	uint64_t	file;			/* 0 = none */
	uint64_t	length;			/* of the part of the log file that it describes */
	uint64_t	bad_position;	/* offset of an unusable header, or UINT64_MAX */
	bool		unverified;		/* made from headers whose checksums nobody has checked */
	uint64_t	used;
	uint32_t	count;
	uint8_t    *bytes;			/* header and entries as in a .qidx */
	size_t		cap;
} QcReadIndex;

/* A reader's private cache: the last record, a few file indexes, and scratch buffers. pg/read/kept_records.c exchanges the record. */
typedef struct QcReadCache
{
	QcFiles    *files;
	QcAlloc		alloc;			/* new buffer; the old one is given to release */
	void		(*release) (void *context, void *buffer);
	void	   *alloc_context;
	uint8_t    *record;			/* one or more records as on disk */
	size_t		record_cap;
	QcLocation	ahead;			/* their place, if qc_read_ahead has read them; else file is 0 */
	uint8_t    *raw;			/* the frames of a compressed record */
	size_t		raw_cap;
	QcReader	all_frames;		/* of the cached record, in either buffer */
	uint64_t	log;			/* the cached record; there is none if file is 0 */
	uint64_t	file;
	uint64_t	position;
	uint64_t	partition;
	uint64_t	first;
	uint32_t	count;
	uint64_t	seq;
	int64_t		created_at;
	uint32_t	at;				/* number of the frame that `frames` yields next */
	QcReader	frames;
	uint8_t    *places;			/* of the cached record's frames, for reads out of order (read.c) */
	size_t		places_cap;
	bool		has_places;
	uint64_t	clock;			/* counts uses, for LRU replacement of the indexes */
	QcReadIndex indexes[QC_READ_INDEXES];
	QcCellOutline outlines[QC_CELL_OUTLINES];	/* of the indexes that were searched on disk */
	uint8_t    *hop;			/* window on a log file while its headers are read */
	uint64_t   *file_ids;		/* of one log, while it is searched */
	size_t		file_ids_cap;
	uint64_t	asked_log;		/* the last file whose .qidx was searched on disk */
	uint64_t	asked_file;
	uint32_t	asks_left;		/* further searches in a row, after which loading it pays */
	uint64_t	hit_log;		/* the file in which the last search ended */
	uint64_t	hit_file;
	bool		hit_twice;		/* the search before it ended there too */
	uint64_t	lacking_log;	/* a file that lacked a usable .qidx, for the caller to have
								 * rebuilt (if it is closed) and to reset */
	uint64_t	lacking_file;	/* 0 = none */
	bool		lacking_merged; /* its merged index is wrong, rather than its .qidx */
} QcReadCache;

extern void qc_read_init(QcReadCache *cache, QcFiles *files, QcAlloc alloc,
						 void (*release) (void *context, void *buffer), void *alloc_context);

/* Release the buffers of records, and keep the indexes. */
extern void qc_read_shrink(QcReadCache *cache);

/* Release all buffers. The cache is then empty and may be used again. */
extern void qc_read_end(QcReadCache *cache);

/* Drop all cached data of a file that was rewritten or deleted. File 0 means the whole log. */
extern void qc_read_forget(QcReadCache *cache, uint64_t log, uint64_t file);

/* Is the record at `location` the cached one? */
extern bool qc_read_is_cached(const QcReadCache *cache, const QcLocation *location);

/*
 * Read the message at a position of the partition from the record at `location`. The pointers in
 * *message are valid until the next call.
 *
 * Returns QC_DAMAGED, with file and offset, if the record is corrupt or is not the one that the
 * location describes; QC_MISSING if the file is gone; QC_FULL if the allocator fails.
 */
extern QcStatus qc_read_message(QcReadCache *cache, const QcLocation *location, uint64_t partition,
								uint64_t position, QcMessage *message, int64_t *created_at,
								QcError *err);

/*
 * Return the number of the first message of a record, from this one on, that may have this id or its number, or else the
 * record's count. Returns `from` unless the record is the cached one.
 */
extern uint32_t qc_read_skip_to_id(QcReadCache *cache, const QcLocation *location, const uint8_t id[QC_ID_SIZE], uint32_t from);

/*
 * Read span->size bytes of a file with one system call, so that qc_read_message needs none for the
 * records among them. Each record is still checked when it is used. A failure is ignored here,
 * and shows when a record is read by itself.
 */
extern void qc_read_ahead(QcReadCache *cache, const QcLocation *span);

/*
 * Find a record that the memory index does not hold. The search uses the .qidx of each file, or
 * the record headers if the file is active or its .qidx is missing or wrong.
 *
 * Files before from_file (0 for the oldest) are not searched. The record is expected in from_file,
 * the next one, or a file up to last_file (0 for the newest). If last_file is given, the merged
 * indexes are tried first. A binary search over the files comes next, and a search of every file
 * last. The record's checksum is left to qc_read_message(). The search may read the record ahead,
 * so earlier messages of this cache become invalid.
 *
 * Returns QC_NOTFOUND if no record holds the position, or QC_DAMAGED if none was found and the
 * headers of some file could not be followed to its end.
 */
extern QcStatus qc_read_locate(QcReadCache *cache, uint64_t log, uint64_t partition,
							   uint64_t position, uint64_t from_file, uint64_t last_file,
							   QcLocation *location, QcError *err);

/*
 * A walk over the message records of a log that were written at `since` or later. The caller sets
 * log and since, may set file and last_file to limit the walk, and zeroes the rest.
 *
 * A record that was overwritten with zeros looks like the end of its file. If the headers of a file
 * lead to less than `end`, the walk scans that file for records behind such a place.
 */
typedef struct QcReadWalk
{
	uint64_t	log;
	int64_t		since;			/* microseconds since the Unix epoch */
	uint64_t	file;			/* the current file; 0 before the first */
	uint64_t	last_file;		/* the last file to visit; 0 for the newest */
	uint64_t	end;			/* 0 never scans, and UINT64_MAX scans each file without a .qidx */
	uint32_t	entry;			/* the next entry of the current file's index */
	int64_t		created_at;		/* of the record found */
} QcReadWalk;

/*
 * Find the next record of the walk. Files are visited in order, but the records within a file are
 * not. Records of unsettled and undone entries are included. Returns QC_END after the last record;
 * errors are those of qc_read_locate().
 */
extern QcStatus qc_read_walk(QcReadCache *cache, QcReadWalk *walk, uint64_t *partition,
							 QcLocation *location, QcError *err);

/*
 * Get the time of a file's first record; no record of an older file is later. Returns false if the
 * file has no record or cannot be read.
 */
extern bool qc_read_begun_at(QcFiles *files, uint64_t log, uint64_t file, int64_t *at);

/* Does the file have a .qidx whose header fits it? The entries are not checked. */
extern bool qc_read_idx_usable(QcFiles *files, uint64_t log, uint64_t file);

/*
 * Like qc_read_idx_usable(), but also check the entries, and compare the last one with the log
 * file. This reads the whole index and uses malloc.
 */
extern bool qc_read_idx_right(QcFiles *files, uint64_t log, uint64_t file);

/*
 * Scan a closed file and durably write the derived files that `what` selects. The zeros after its
 * last record are truncated first, so the file must never be written to again.
 */
#define QC_BUILD_IDX		1
#define QC_BUILD_HASHES		2	/* hashes.h; all records are unpacked */
extern QcStatus qc_read_build(QcFiles *files, uint64_t log, uint64_t file, unsigned what,
							  QcError *err);

/* The same for the .qidx alone. */
extern QcStatus qc_read_build_idx(QcFiles *files, uint64_t log, uint64_t file, QcError *err);

#endif							/* QC_READ_READ_H */
