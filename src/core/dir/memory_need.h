/*
 * memory_need.h
 *		The file MEMORY_NEED: a size of the state memory that is enough for the stored work.
 *
 * It exists only while the work has outgrown the initial memory. It is advice, and may be stale or missing:
 * release 1.8.0 passes over it, and a crash may come before it is written.
 */
#ifndef QC_DIR_MEMORY_NEED_H
#define QC_DIR_MEMORY_NEED_H

#include <stdbool.h>
#include <stdint.h>

#include "core/base/io.h"

#define QC_MEMORY_NEED_NAME "MEMORY_NEED"

/* Return the noted kB, or 0 if the file is missing or cannot be read. */
extern uint64_t qc_memory_need_read(const QcIo *io);

/* Note so many kB, or remove the file for 0. Returns false if that fails. */
extern bool qc_memory_need_write(const QcIo *io, uint64_t kb);

#endif							/* QC_DIR_MEMORY_NEED_H */
