/*
 * subtree.h
 *		Removing a directory with everything below it.
 */
#ifndef QC_DIR_SUBTREE_H
#define QC_DIR_SUBTREE_H

#include "core/base/error.h"
#include "core/base/io.h"

/*
 * Remove a *.dead or *.tmp directory, which need not exist. Return QC_LIMIT if it is nested too
 * deeply. Nothing is synced. Nothing is allocated either, so a session may call this.
 */
extern QcStatus qc_subtree_remove(const QcIo *io, const char *path, QcError *err);

#endif							/* QC_DIR_SUBTREE_H */
