/*
 * debug_time.h
 *		Lets a test of the debug build advance qlog's clocks and run a duty, so that it need not sleep.
 *
 * Only qlog_now() and qlog_monotonic() move. PostgreSQL's own clock, which SQL and the schedules read,
 * stays true. A restart sets the clocks back.
 */
#ifndef QLOG_SHARED_DEBUG_TIME_H
#define QLOG_SHARED_DEBUG_TIME_H

#include "pg/shared/shmem.h"

#ifdef QLOG_DEBUG

extern Size qlog_debug_time_size(void);
extern void qlog_debug_time_init(void *block, bool fresh);

/* Move both clocks forward in all processes, and wake those that may be waiting for a time. */
extern void qlog_debug_time_advance(int64 us);

/* Wake a duty, and wait until it has done all that is due at this call. */
extern void qlog_debug_duty_await(QlogWorkerKind duty);

/* A duty's process reads the newest request before a step, and answers it if that step leaves nothing due. */
extern uint64 qlog_debug_duty_request(QlogWorkerKind duty);
extern void qlog_debug_duty_answer(QlogWorkerKind duty, uint64 request);

#endif							/* QLOG_DEBUG */
#endif							/* QLOG_SHARED_DEBUG_TIME_H */
