/*
 * history_file.h
 *		The file HISTORY, which carries the ring of pg/shared/history.h over a restart.
 *
 * It has a slot for each sample of the ring: a CRC-32C of the rest, the version 1 in four bytes, and
 * a QlogSample in the machine's byte order, without its unused rows. It is never synced, so a slot may
 * be empty, old or torn. That costs only its sample. Faults are logged, and never raised.
 */
#ifndef QLOG_FILES_HISTORY_FILE_H
#define QLOG_FILES_HISTORY_FILE_H

#include "pg/shared/history.h"

/* Put the stored samples into the ring. */
extern void qlog_history_file_load(void);

extern void qlog_history_file_store(const QlogSample *sample);

#endif							/* QLOG_FILES_HISTORY_FILE_H */
