/*
 * low_water.h
 *		The file FLOOR: up to which entry logs need not be whole any more (core/dir/dir.h).	What may be written there is qlog_low_water
 *		(snapshot.h).
 *
 * Callers: the checkpointer (logs of dropped queues), the reclaim worker.
 */
#ifndef QLOG_SHARED_LOW_WATER_H
#define QLOG_SHARED_LOW_WATER_H

#include "postgres.h"

#include "core/base/error.h"

/* Have FLOOR say at least this, durably. */
extern QcStatus qlog_low_water_raise(uint64 seq, QcError *err);

#endif							/* QLOG_SHARED_LOW_WATER_H */
