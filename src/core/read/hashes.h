/*
 * hashes.h
 *		The .qhsh file, which lists the dedup ids of a closed log file.
 *
 * It saves recovery and reclaim from reading the messages. The head is that of
 * core/format/derived.h, with the magic "QQHSH1\0\0". Cells of 32 bytes follow. The first cell is
 * the seal:
 *
 *	  0  u64	offset of the last record in the log file, pads aside; 32 if it has none
 *	  8  u64	that record's checksum; 0 if there is none
 *	 16  u64	records that follow
 *	 24  u64	ids in them
 *
 * Then comes each message record that holds a dedup id, in the order of the log file:
 *
 *	  0  u64	partition
 *	  8  u64	position of the first message
 *	 16  i64	created at
 *	 24  u32	count of messages
 *	 28  u32	how many of them have an id
 *
 * Each message of that record has one more cell, with the hash of its dedup id and its message id.
 * The cell is all zero if the message has no dedup id.
 *
 * A log file without such records gets a .qhsh with only the seal, so that it is not read again. A
 * log that receives no dedup ids has no .qhsh files at all (qc_dedup_wanted). A missing or stale
 * .qhsh is not an error: the caller reads the records instead.
 *
 * These functions take no lock and use malloc. Recovery, workers and tools call them.
 */
#ifndef QC_READ_HASHES_H
#define QC_READ_HASHES_H

#include "core/dir/file_cache.h"
#include "core/format/record.h"

#define QC_HASHES_CELL	32

/* A .qhsh that is being built, record by record. It must be zeroed at first. */
typedef struct QcHashesBuild
{
	uint8_t    *bytes;			/* head, seal, cells */
	uint32_t	cells;			/* without the seal */
	uint32_t	cap;
	uint64_t	records;
	uint64_t	ids;
	uint8_t    *raw;			/* frames of a record */
	size_t		raw_cap;
	uint64_t	last_position;	/* as in the seal */
	uint64_t	last_checksum;
} QcHashesBuild;

/*
 * Add the next record of the log file, given its offset, its raw bytes and its decoded form. The
 * caller leaves pads out. Returns QC_DAMAGED if the frames do not match the record.
 */
extern QcStatus qc_hashes_add(QcHashesBuild *build, uint64_t position, const uint8_t *bytes,
							  const QcRecord *record, QcError *err);

/* Write the head and the seal. *bytes points into the build until qc_hashes_free(). */
extern QcStatus qc_hashes_seal(QcHashesBuild *build, uint64_t file_id, uint64_t log_length,
							   const uint8_t **bytes, size_t *len, QcError *err);
extern void qc_hashes_free(QcHashesBuild *build);

/*
 * Check the head, the checksums and each record of a .qhsh that should describe this log file.
 * QC_DAMAGED means that it must be rebuilt.
 */
extern QcStatus qc_hashes_check(const uint8_t *buf, size_t len, uint64_t file_id,
								uint64_t log_length, QcError *err);

/* One record of a checked .qhsh. */
typedef struct QcHashesRecord
{
	uint64_t	partition;
	uint64_t	first;
	int64_t		created_at;
	uint32_t	count;
	uint32_t	ids;
	const uint8_t *cells;
} QcHashesRecord;

/* Decode the record at offset *at (0 for the first) and advance *at. Returns false at the end. */
extern bool qc_hashes_next(const uint8_t *buf, size_t len, size_t *at, QcHashesRecord *record);

/* Get the hash and the message id of the i-th message. Returns false if it has no dedup id. */
extern bool qc_hashes_id(const QcHashesRecord *record, uint32_t i, const uint8_t **hash,
						 const uint8_t **id);

/* Is there a .qhsh that fits the log file as it is now? The cells are not checked. */
extern bool qc_hashes_usable(QcFiles *files, uint64_t log, uint64_t file);

/*
 * Read and check a whole .qhsh; the caller frees *bytes. Returns QC_NOTFOUND if there is none,
 * QC_DAMAGED if it does not fit the log file, and QC_FULL if memory is short.
 */
extern QcStatus qc_hashes_read(QcFiles *files, uint64_t log, uint64_t file, uint8_t **bytes,
							   size_t *len, QcError *err);

/* Write a sealed .qhsh durably, replacing the old one. */
extern QcStatus qc_hashes_write(QcFiles *files, uint64_t log, uint64_t file, const uint8_t *bytes,
								size_t len, QcError *err);

#endif							/* QC_READ_HASHES_H */
