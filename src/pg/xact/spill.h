/*
 * spill.h
 *		A temporary file for staged messages that do not fit into memory.
 *
 * It is an ordinary temporary file of PostgreSQL: it obeys temp_tablespaces and temp_file_limit,
 * and is removed at the end of the transaction or the process. The caller is stage.c.
 */
#ifndef QLOG_XACT_SPILL_H
#define QLOG_XACT_SPILL_H

#include "postgres.h"

#include "storage/fd.h"

/*
 * Prepare to write from this position on. All later bytes are given up. Creates the file at first use.
 * This and the following functions may raise. All bytes put since this call are then invalid.
 */
extern void qlog_spill_begin(uint64 position);

/* Append bytes and return their position. They can be read only after qlog_spill_flush. */
extern uint64 qlog_spill_put(const void *bytes, size_t size);
extern void qlog_spill_flush(void);

/* Replace bytes that were put and flushed. */
extern void qlog_spill_overwrite(uint64 position, const void *bytes, size_t size);

/* Read bytes that were put at this position. */
extern void qlog_spill_get(uint64 position, void *bytes, size_t size);

/* Create a further temporary file with the same lifetime, for a paged array (paged.h). May raise. */
extern File qlog_spill_open_file(void);

/* Write or read exactly these bytes of such a file, or raise. */
extern void qlog_spill_write(File to, const void *bytes, size_t size, uint64 position);
extern void qlog_spill_read(File from, void *bytes, size_t size, uint64 position);

/* Remove the files at the end of the transaction, before its resources are released. Never raises. */
extern void qlog_spill_reset(void);

#endif							/* QLOG_XACT_SPILL_H */
