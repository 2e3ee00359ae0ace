/*
 * verify_progress.h
 *		Verifications that run and how far they have come, for the view qlog_stat_progress_verify.
 *
 * A process takes a slot, changes it as it goes, and gives it back; one that raises gives it back at the end of
 * its transaction, or at its exit.  Numbers are read without a lock: a row may mix two moments.
 */
#ifndef QLOG_DAMAGE_VERIFY_PROGRESS_H
#define QLOG_DAMAGE_VERIFY_PROGRESS_H

#include "pg/shared/shmem.h"

/* Take a slot of this process; NULL when all are taken: then the work goes on unseen.	what: "verify". */
extern QlogVerifyProgress *qlog_verify_progress_begin(const char *what);
extern void qlog_verify_progress_end(QlogVerifyProgress *progress);

#endif							/* QLOG_DAMAGE_VERIFY_PROGRESS_H */
