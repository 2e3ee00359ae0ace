/*
 * handover.h
 *		Bringing the queues through pg_upgrade, which copies no directory that it does not know.
 *
 * 1. While pg_upgrade restores the schemas, the old cluster is still whole, and an error ends the
 *	  upgrade. At that time each *place* (the data directory and its sites) is copied and synced,
 *	  under the name *.staged. A place outside PGDATA that both clusters name is not copied.
 * 2. The first regular start moves the staged files to their places, and asks for the adoption
 *	  (adoption.h). It gives up if the old cluster has since changed a place that was not copied.
 * 3. Once the directory is adopted, what is left of the staged files is deleted.
 *
 * Step 1 refuses a place that has another cluster's files, as after a rehearsal. A copy that the
 * administrator has put in place waits for qlog_adopt(), which takes it only if it equals the staged one.
 *
 * The text file qlog.handover in PGDATA is written at the end of step 1, and deleted in step 3. For
 * each place it has the path of the staged files, and the time of the last change of files that
 * were not copied. Each step can be repeated after a crash.
 */
#ifndef QLOG_FILES_HANDOVER_H
#define QLOG_FILES_HANDOVER_H

#include "postgres.h"

/* Step 1, in any backend of pg_upgrade's new server. The first call does the work, and others wait. */
extern void qlog_handover_stage(void);

/* Step 2, in the postmaster, before anything looks at the directory. */
extern void qlog_handover_install(void);

/*
 * For qlog_adopt(). Raise 55000 if a place differs from its staged copy, which step 3 would delete, or
 * if a site does not belong to the data directory.
 */
extern void qlog_handover_check_copies(void);

/* Step 3. A failure is only logged. */
extern void qlog_handover_finish(void);

#endif							/* QLOG_FILES_HANDOVER_H */
