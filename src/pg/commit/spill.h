/*
 * spill.h
 *		A temporary file for staged messages that do not fit into memory.
 *
 * It is an ordinary temporary file of PostgreSQL: it obeys temp_tablespaces and temp_file_limit,
 * and is removed at the end of the transaction or the process. The caller is stage.c.
 */
#ifndef QLOG_COMMIT_SPILL_H
#define QLOG_COMMIT_SPILL_H

#include "postgres.h"

#include "storage/fd.h"

/* A position in the file, as BufFileTell returns it. */
typedef struct QlogSpilled
{
	int			file;
	off_t		offset;
} QlogSpilled;

/*
 * Prepare to write `behind` bytes past *at, or at the beginning if at is NULL, over any old
 * contents. Creates the file at first use. May raise.
 */
extern void qlog_spill_begin(const QlogSpilled *at, uint64 behind);

/*
 * Write bytes and return their position. After an error, all bytes written since qlog_spill_begin
 * are invalid.
 */
extern QlogSpilled qlog_spill_put(const void *bytes, size_t size);

/* Read bytes at a position, or after the previous read if at is NULL. May raise. */
extern void qlog_spill_get(const QlogSpilled *at, void *bytes, size_t size);

/* Create a further temporary file with the same lifetime, for a paged array (paged.h). May raise. */
extern File qlog_spill_open_file(void);

/* Remove the files at the end of the transaction, before its resources are released. Never raises. */
extern void qlog_spill_reset(void);

#endif							/* QLOG_COMMIT_SPILL_H */
