/*
 * seek_history.h
 *		Warning of a seek to messages that the queue no longer has.
 */
#ifndef QLOG_SUBSCRIBE_SEEK_HISTORY_H
#define QLOG_SUBSCRIBE_SEEK_HISTORY_H

#include "pg/xact/stage.h"

/*
 * Warn if messages at or after the target may be gone, and return true then. `start` is a QC_START_*, with its time or position in
 * start_at. `partition` is an id, or 0 for all. Takes the state lock, shared, and may read the log.
 */
extern bool qlog_seek_warn_of_gap(const QlogQueue *queue, QlogName name, uint64 partition, uint8 start, int64 start_at);

#endif							/* QLOG_SUBSCRIBE_SEEK_HISTORY_H */
