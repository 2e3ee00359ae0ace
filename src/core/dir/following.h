/*
 * following.h
 *		The file that marks a standby's directory until its promotion is complete.
 *
 * A directory with this file folds its stash as a follower does (core/recover/follow.h). The file
 * also keeps the highest seq that the WAL is known to have vouched for, because a start may cut
 * the log entry that proved it.
 */
#ifndef QC_DIR_FOLLOWING_H
#define QC_DIR_FOLLOWING_H

#include "core/base/error.h"
#include "core/base/io.h"

#define QC_FOLLOWING_PATH "replication/FOLLOWING"

/* Read the file. *vouched is 0 if it is missing, or still empty. */
extern QcStatus qc_following_read(const QcIo *io, bool *exists, uint64_t *vouched, QcError *err);

/* Write or remove the file, durably. */
extern QcStatus qc_following_write(const QcIo *io, uint64_t vouched, QcError *err);
extern QcStatus qc_following_remove(const QcIo *io, QcError *err);

#endif							/* QC_DIR_FOLLOWING_H */
