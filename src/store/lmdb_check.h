/*
 * lmdb_check.h
 *		A check of data.mdb before LMDB maps it.
 *
 * LMDB trusts its file. A damaged page ends in an assertion failure or a bus error, which would
 * take the server down again at every start. So every page that LMDB could reach is first checked
 * with ordinary reads. Values are not checked here, because each row has its own checksum.
 */
#ifndef QS_LMDB_CHECK_H
#define QS_LMDB_CHECK_H

#include "core/base/error.h"

/*
 * Check the file at path, which no process may be writing. Return QC_DAMAGED, QC_IO, or QC_VERSION
 * for another version of LMDB's format. Errors name `file` and the offset of the damaged page. The
 * check reads each page once and allocates one bit per page.
 */
extern QcStatus qs_lmdb_check(const char *path, const char *file, QcError *err);

#endif							/* QS_LMDB_CHECK_H */
