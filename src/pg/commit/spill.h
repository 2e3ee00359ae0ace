/*
 * spill.h
 *		A temporary file for what a transaction stages beyond what may stay in memory.
 *
 * The file is PostgreSQL's: it lies in temp_tablespaces, counts against temp_file_limit, and is removed with the transaction
 * or the process.  Callers: stage.c.
 */
#ifndef QLOG_COMMIT_SPILL_H
#define QLOG_COMMIT_SPILL_H

#include "postgres.h"

/* Where something stands. */
typedef struct QlogSpilled
{
	int			file;
	off_t		offset;
} QlogSpilled;

/* The next bytes are written at *at plus so many, NULL = at the beginning; what stood there is given up.	May raise. */
extern void qlog_spill_begin(const QlogSpilled *at, uint64 behind);

/* Write, and say where.	May raise; then nothing that was written since qlog_spill_begin counts. */
extern QlogSpilled qlog_spill_put(const void *bytes, size_t size);

/* Read what stands there, and go on behind it with at = NULL. May raise. */
extern void qlog_spill_get(const QlogSpilled *at, void *bytes, size_t size);

/* The transaction has ended: the file goes. */
extern void qlog_spill_reset(void);

#endif							/* QLOG_COMMIT_SPILL_H */
