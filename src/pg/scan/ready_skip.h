/*
 * ready_skip.h
 *		Passing over sleeping jobs and retries in a search for ready messages.
 *
 * The caller holds the state lock.
 */
#ifndef QLOG_SCAN_READY_SKIP_H
#define QLOG_SCAN_READY_SKIP_H

#include "postgres.h"

#include "core/state/state.h"

/* May the group have ready messages that its counts miss, because they wait for the end of a lock? */
extern bool qlog_ready_may_be_parked(const QcGroup *group);

/*
 * Go from a partition id past resident partitions whose cursors count no ready message, and to which none is on
 * its way. Returns the id reached.
 */
extern uint64 qlog_ready_skip_partitions(const QcQueue *queue, uint64 from, bool backward);

/* Go from a position past flights that are leased or wait for their time. Returns the position reached. */
extern uint64 qlog_ready_skip_flights(const QcCursor *cursor, uint64 from);

#endif							/* QLOG_SCAN_READY_SKIP_H */
