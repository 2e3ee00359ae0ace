/*
 * start_memory.h
 *		Telling a start that runs out of shared memory how much is enough.
 *
 * Such a start cannot measure its need, because it has no room to replay the logs. But a state
 * always fits the settings under which it grew, so each successful start notes them in the file
 * MEMORY, with the ceiling as the size of the state memory.
 * While the memory has grown, the file MEMORY_NEED has a closer figure (core/dir/memory_need.h).
 * Both files are only advice: errors in reading or writing them are ignored. Only the checkpointer
 * calls these functions.
 */
#ifndef QLOG_WORKER_START_MEMORY_H
#define QLOG_WORKER_START_MEMORY_H

#include "postgres.h"

#include "core/base/error.h"

/* Note the current settings, unless the file has them already. */
extern void qlog_start_memory_note(void);

/*
 * Note the present need, if it has changed much. It falls only if the state `is_stored`, because a start
 * loads the last checkpoint. Takes the state lock in shared mode.
 */
extern void qlog_start_memory_note_need(bool is_stored);

/*
 * If the start failed because a setting was lowered, add its earlier size and the need to the error's text.
 * If a default ceiling was too low, leave a note with which the next start raises it.
 */
extern void qlog_start_memory_explain(QcError *err);

#endif							/* QLOG_WORKER_START_MEMORY_H */
