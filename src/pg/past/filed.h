/*
 * filed.h
 *		Reading a file of the history. What is missing or damaged is passed over, and never raised.
 */
#ifndef QLOG_PAST_FILED_H
#define QLOG_PAST_FILED_H

#include "pg/capture/archive.h"

#include "core/past/row_codec.h"

/* A row has its time before its commit ends, so it may follow a row that is so much newer. */
#define QLOG_PAST_DISORDER_US (5 * USECS_PER_SEC)

/* The intact blocks of a file, in palloc'ed memory. */
typedef struct QlogFiled
{
	const QcPastFile *file;
	uint8	   *bytes;
	QcPastBlock *blocks;
	uint32		nblocks;
	bool		is_damaged;
	int64		damaged_since;	/* no older row is missing */
} QlogFiled;

/* Read the blocks of a file from this offset on. */
extern QlogFiled qlog_filed_read(const QcPastFile *file, uint32 from);

/* Unpack a block. Its body is valid until the next call. Returns false if it is damaged after all. */
extern bool qlog_filed_unpack(QlogFiled *filed, uint32 number, QcPastBlock *block);

/* Visit or skim the rows of a block. The visitor must not read another file. */
extern void qlog_filed_visit(QlogFiled *filed, uint32 number, QcPastVisitor visit, void *context);
extern void qlog_filed_skim(QlogFiled *filed, uint32 number, const QcPastSkimmer *skimmer);

/* Free the blocks. If some were damaged, add their gap to an inventory. A missing text is no gap, because its row says so. */
extern void qlog_filed_end(QlogFiled *filed, QcPastInventory *inventory);

/* Return the period and the queues of a file's rows. Of an open file these are only bounds. */
extern QcPastGap qlog_filed_extent(const QcPastFile *file, QcGapCause cause);

/* May a file have this key of its filter? */
extern bool qlog_filed_may_have(const QcPastFile *file, uint64 key);

/* Return the time before which the history shows nothing. */
extern int64 qlog_past_horizon(void);

#endif							/* QLOG_PAST_FILED_H */
