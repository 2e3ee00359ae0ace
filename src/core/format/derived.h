/*
 * derived.h
 *		The common form of the files that are derived from a closed log file.
 *
 * Such a file is a head followed by cells of one size. The head has 48 bytes: 8 bytes of magic,
 * u64 file id, u32 number of cells, u32 size of a cell, u64 length of the written part of the log
 * file, u64 XXH3_64 of the cells, and u64 XXH3_64 of the preceding 40 bytes.
 *
 * A file that fails a check is rebuilt from its log file. See logfile.h for .qidx and
 * core/read/hashes.h for .qhsh. These functions do no I/O.
 */
#ifndef QC_FORMAT_DERIVED_H
#define QC_FORMAT_DERIVED_H

#include "core/base/bytes.h"
#include "core/base/error.h"

#define QC_DERIVED_HEAD_SIZE	48

/* One kind of derived file. */
typedef struct QcDerived
{
	char		magic[8];
	uint32_t	cell;			/* bytes */
	const char *name;			/* for errors: "index" */
} QcDerived;

/* Write the head at out. The `count` cells must already follow it. */
extern void qc_derived_seal(uint8_t *out, const QcDerived *kind, uint64_t file_id,
							uint64_t log_length, uint32_t count);

/*
 * Read the number of cells from the head alone. Return QC_DAMAGED if the head is invalid or
 * belongs to another log file.
 */
extern QcStatus qc_derived_count(const uint8_t head[QC_DERIVED_HEAD_SIZE], const QcDerived *kind,
								 uint64_t file_id, uint32_t *count, QcError *err);

/* Length of the log file that a head describes. */
static inline uint64_t
qc_derived_length(const uint8_t head[QC_DERIVED_HEAD_SIZE])
{
	return qc_load_u64(head + 24);
}

/* Check the head, sizes and checksums of a whole file. After QC_DAMAGED it must be rebuilt. */
extern QcStatus qc_derived_check(const uint8_t *buf, size_t len, const QcDerived *kind,
								 uint64_t file_id, uint64_t log_length, uint32_t *count,
								 QcError *err);

#endif							/* QC_FORMAT_DERIVED_H */
