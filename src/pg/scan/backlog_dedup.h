/*
 * backlog_dedup.h
 *		Turning the dedup ids that a scan wants into message ids, so that it need not walk the queue.
 *
 * The table of dedup ids cannot answer this. It forgets dead letters, and holds nothing if the window is 0.
 */
#ifndef QLOG_SCAN_BACKLOG_DEDUP_H
#define QLOG_SCAN_BACKLOG_DEDUP_H

#include "pg/scan/backlog_notes.h"

/*
 * Find the ids of all messages of the queue's log that have one of these dedup ids, also of finished ones.
 * Returns false if a walk is cheaper, or if the log is damaged. No lock may be held.
 */
extern bool qlog_backlog_find_dedup_ids(const QlogNotes *notes, const QlogChoice *wanted, QlogChoice *ids);

#endif							/* QLOG_SCAN_BACKLOG_DEDUP_H */
