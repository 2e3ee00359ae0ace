/*
 * verify_progress.h
 *		The progress of running verifications, for the view qlog_stat_progress_verify.
 *
 * A process takes a slot under damage_lock, updates it without a lock, and frees it. After an
 * error, the slot is freed at the end of the transaction or at the process's exit.
 */
#ifndef QLOG_DAMAGE_VERIFY_PROGRESS_H
#define QLOG_DAMAGE_VERIFY_PROGRESS_H

#include "pg/shared/shmem.h"

/*
 * Take a slot labelled `what`, such as "verify". Returns NULL if all are taken; the work then
 * proceeds unseen. The second function frees the slot, and accepts NULL.
 */
extern QlogVerifyProgress *qlog_verify_progress_begin(const char *what);
extern void qlog_verify_progress_end(QlogVerifyProgress *progress);

#endif							/* QLOG_DAMAGE_VERIFY_PROGRESS_H */
