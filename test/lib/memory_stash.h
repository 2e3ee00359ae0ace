/*
 * memory_stash.h
 *		A stash of one segment in memory, for tests that make its bytes by hand.
 */
#ifndef TEST_MEMORY_STASH_H
#define TEST_MEMORY_STASH_H

#include "core/dir/stash_segments.h"

/* The path of a segment that precedes every record. */
#define FIRST_SEGMENT QC_STASH_DIRECTORY "/" QC_STASH_PREFIX "0000000000000001"

/* Return a table that shows these bytes as FIRST_SEGMENT, until the next call. */
extern const QcIo *memory_stash(const uint8_t *bytes, size_t len);

#endif							/* TEST_MEMORY_STASH_H */
