/*
 * wal_owner.h
 *		Telling our WAL records from those of other libraries by their content.
 */
#ifndef QC_FORMAT_WAL_OWNER_H
#define QC_FORMAT_WAL_OWNER_H

#include "core/format/walrec.h"

/*
 * Has qlog written this record? The proof is 64 bits that no other writer hits by chance: the
 * checksum of a record that it carries, or else the id of our directory. If *directory is 0, a
 * record with the first proof sets it.
 */
extern bool qc_wal_is_ours(const QcStashRecord *record, uint64_t *directory);

#endif							/* QC_FORMAT_WAL_OWNER_H */
