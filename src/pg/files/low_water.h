/*
 * low_water.h
 *		Storing the low-water mark of the logs in the file FLOOR.
 *
 * The logs need not be complete up to the seq in this file (core/dir/dir.h). It may be raised as
 * far as qlog_low_water() (snapshot.h). The callers are reclaim, and the checkpointer before it
 * removes the logs of dropped queues.
 */
#ifndef QLOG_FILES_LOW_WATER_H
#define QLOG_FILES_LOW_WATER_H

#include "postgres.h"

#include "core/base/error.h"

/* Durably raise the stored mark to at least seq. Holds the low-water lock across the I/O. */
extern QcStatus qlog_low_water_raise(uint64 seq, QcError *err);

#endif							/* QLOG_FILES_LOW_WATER_H */
