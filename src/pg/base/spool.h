/*
 * spool.h
 *		An array that only grows, and keeps all but its newest elements in a temporary file.
 *
 * It takes at most about work_mem, and ends with the memory context in which it was made. That sets it apart
 * from a tuplestore, which must be ended and cannot be read by number. Any access may do I/O and raise.
 */
#ifndef QLOG_BASE_SPOOL_H
#define QLOG_BASE_SPOOL_H

#include "postgres.h"

#include "storage/fd.h"

/* Only `count` is for its users. */
typedef struct QlogSpool
{
	uint64		count;
	uint32		size;			/* of an element */
	MemoryContext memory;
	char	   *tail;			/* the elements from `written` on */
	uint32		room;
	uint64		written;
	File		file;			/* valid if any are written */
	LocalTransactionId transaction; /* that has opened it */
	char	   *page;			/* the elements of the file that were read last */
	uint64		page_first;
	uint32		page_count;
	MemoryContextCallback at_end;
} QlogSpool;

/* Make an empty spool in the current memory context. */
extern QlogSpool *qlog_spool_make(uint32 size);

extern void qlog_spool_add(QlogSpool *spool, const void *element);

/* The result is valid until the next access. */
extern const void *qlog_spool_get(QlogSpool *spool, uint64 number);

#endif							/* QLOG_BASE_SPOOL_H */
