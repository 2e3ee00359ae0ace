/*
 * read_int.h
 *		Access to the cached indexes of log files, which read_index.c implements.
 *
 * This header serves the files of this room and core/space/file_liveness.c. Other callers use
 * read.h. No lock is needed.
 */
#ifndef QC_READ_READ_INT_H
#define QC_READ_READ_INT_H

#include "core/read/read.h"

#define QC_NO_BAD_PLACE UINT64_MAX

/* Make an index entry from the record header at h. Returns false if the record has no messages. */
extern bool qc_read_entry_of(const uint8_t *h, uint64_t position, QcIdxEntry *entry);

/* Does the record header in the log file match this index entry? */
extern bool qc_read_entry_right(QcFiles *files, uint64_t log, uint64_t file, const QcIdxEntry *entry);

/* The same for a record that is about to be used. A small one is read whole, as by qc_read_ahead. */
extern bool qc_read_entry_ahead(QcReadCache *cache, uint64_t log, uint64_t file, const QcIdxEntry *entry);

/* Return the cache slot with this file's index, else a free or the least recently used slot. */
extern QcReadIndex *qc_read_slot(QcReadCache *cache, uint64_t log, uint64_t file);

/*
 * Scan the file of an index that was made by hopping. If intact records follow a damaged place,
 * replace the index with one that has them. Its bad_position then lies before its length, and stays
 * if the index is extended. A file that cannot be scanned keeps its index.
 */
extern QcStatus qc_read_salvage(QcReadCache *cache, QcReadIndex *index, QcError *err);

/*
 * Make a cache slot hold the index of the whole file as it is now. An index of the same file is
 * extended; one of another file is replaced. If the .qidx could not be used although the headers
 * are sound, cache->lacking_file is set.
 */
extern QcStatus qc_read_refresh(QcReadCache *cache, QcReadIndex *index, uint64_t log, uint64_t file,
								QcError *err);

/*
 * Search one file, loading or building its index if needed. Entries stay valid as the file grows,
 * so only a miss refreshes the index. *bad_position is as in QcReadIndex.
 */
extern QcStatus qc_read_find_in_file(QcReadCache *cache, uint64_t log, uint64_t file,
									 uint64_t partition, uint64_t position, QcIdxEntry *found,
									 bool *hit, uint64_t *bad_position, QcError *err);

/*
 * Search the file's .qidx with a few short reads, without loading it. Returns false if it is
 * unusable. The checksum of the entries is not verified, so a hit must be confirmed with
 * qc_read_entry_right(), and a miss proves nothing. The search is counted in cache->asks_left.
 */
extern bool qc_read_ask_qidx(QcReadCache *cache, uint64_t log, uint64_t file, uint64_t partition,
							 uint64_t position, QcIdxEntry *found, QcIdxSide *side);

#endif							/* QC_READ_READ_INT_H */
