/*
 * sample.h
 *		Taking the samples of the history (pg/shared/history.h).
 */
#ifndef QLOG_WORKER_SAMPLE_H
#define QLOG_WORKER_SAMPLE_H

#include "postgres.h"

/* Take a sample if qlog.history_interval is over. Returns a time as a QlogDutyStep does. */
extern int64 qlog_sample_step(void);

#endif							/* QLOG_WORKER_SAMPLE_H */
