/*
 * legacy_stash.h
 *		The stash of the first release, which was one file.
 */
#ifndef QC_DIR_LEGACY_STASH_H
#define QC_DIR_LEGACY_STASH_H

#include "core/dir/stash_segments.h"

#define QC_LEGACY_STASH_NAME "stash"
#define QC_LEGACY_STASH_PATH QC_STASH_DIRECTORY "/" QC_LEGACY_STASH_NAME

/*
 * If that file exists, make it a segment durably. It may repeat records of itself and of other
 * segments, which readers tolerate. Damage stays in it, for recovery to report.
 */
extern QcStatus qc_legacy_stash_import(const QcIo *io, QcError *err);

#endif							/* QC_DIR_LEGACY_STASH_H */
