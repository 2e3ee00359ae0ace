/*
 * start_memory.h
 *		Telling a start that runs out of shared memory how much is enough.
 *
 * Such a start cannot measure its need, because it has no room to replay the logs. But a state
 * always fits the settings under which it grew, so each successful start notes them in the file
 * MEMORY, with the ceiling as the size of the state memory.
 * The file is only advice: errors in reading or writing it are ignored. The checkpointer
 * calls these functions before it moves the gate.
 */
#ifndef QLOG_WORKER_START_MEMORY_H
#define QLOG_WORKER_START_MEMORY_H

#include "postgres.h"

#include "core/base/error.h"

/* Note the current settings, unless the file has them already. */
extern void qlog_start_memory_note(void);

/* If the start failed because a setting was lowered, add its earlier size to the error's text. */
extern void qlog_start_memory_explain(QcError *err);

#endif							/* QLOG_WORKER_START_MEMORY_H */
