/*
 * legacy.h
 *		The epoch record of the first release (doc/internals/format.md, "Forms of the first release").
 *
 * That record only names its epoch, whereas today's carries the entry that begins it. The reader of
 * the stash makes this entry, so recovery knows one form only.
 */
#ifndef QC_FORMAT_LEGACY_H
#define QC_FORMAT_LEGACY_H

#include "core/format/effect.h"
#include "core/format/walrec.h"

#define QC_LEGACY_CARRIED_SIZE 173	/* of today's epoch record */

/* If this is an epoch record of the first release, decode it and return true. */
extern bool qc_legacy_epoch_decode(const QcStashRecord *record, uint64_t *directory, QcEpoch *epoch);

/*
 * If this is an epoch record of the first release, write today's form into `body` and point the
 * record to it. The time of the entry is not known, and is 0.
 */
extern void qc_legacy_epoch_carry(QcStashRecord *record, uint8_t body[QC_LEGACY_CARRIED_SIZE]);

#endif							/* QC_FORMAT_LEGACY_H */
