/*
 * compress.h
 *		Compression of the payloads of message records. No other module knows zstd.
 *
 * The zstd contexts are allocated once per process, on first use. That is the one exception to the
 * rule that the core does not allocate while it serves a session. The functions are not thread-
 * safe; no process of qlog has threads.
 */
#ifndef QC_BASE_COMPRESS_H
#define QC_BASE_COMPRESS_H

#include "core/base/error.h"

#include <stddef.h>

/*
 * Compress raw into out, which has at least raw_len bytes. *packed is the size of the zstd frame.
 * If less than a tenth would be saved, it is 0 and out is undefined. Return QC_FULL if zstd runs
 * out of memory.
 */
extern QcStatus qc_compress(uint8_t *out, const uint8_t *raw, size_t raw_len, int level,
							size_t *packed, QcError *err);

/*
 * Read the uncompressed size from a zstd frame. Return QC_DAMAGED if the frame states no size, or
 * one above limit.
 */
extern QcStatus qc_compressed_raw_size(const uint8_t *frame, size_t frame_len, size_t limit,
									   size_t *raw_size, QcError *err);

/* Decompress exactly raw_size bytes. Return QC_DAMAGED if the frame holds anything else. */
extern QcStatus qc_decompress(uint8_t *out, size_t raw_size, const uint8_t *frame,
							  size_t frame_len, QcError *err);

#endif							/* QC_BASE_COMPRESS_H */
