/*
 * time_skip.h
 *		Passing over the messages that a page by pushed_at or visible_at cannot want.
 *
 * Times mostly ascend along a partition. Where that is certain, all messages between two that are too early are too
 * early, and likewise too late. So the walk reads its next message, and if that lies outside the page, it bisects for
 * the last one on the same side. The order is certain from QcQueue.ascends_from on, and in the runs of time_runs.h.
 * Everything else is left in the stretch, as is a message that cannot be read.
 *
 * Only backlog_walk.c calls these functions, holding no lock.
 */
#ifndef QLOG_SCAN_TIME_SKIP_H
#define QLOG_SCAN_TIME_SKIP_H

#include "pg/scan/backlog_notes.h"
#include "pg/scan/page.h"

typedef struct QlogTimeSkip QlogTimeSkip;

/* Begin in the current memory context. The arguments must outlive the result. */
extern QlogTimeSkip *qlog_time_skip_begin(const QlogPage *page, const QlogNotes *notes);

/*
 * Before a slice of a partition or of the delayed messages, shorten the stretch and choose the length of the slice.
 * A flight may have a visible_at of its own, so *flights may get a stretch that must be noted besides.
 */
extern void qlog_time_skip(QlogTimeSkip *skip, QlogStretch *stretch, QlogStretch *flights);

#endif							/* QLOG_SCAN_TIME_SKIP_H */
