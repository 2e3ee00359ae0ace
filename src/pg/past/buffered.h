/*
 * buffered.h
 *		Reading the records of the shared buffer as rows.
 */
#ifndef QLOG_PAST_BUFFERED_H
#define QLOG_PAST_BUFFERED_H

#include "pg/capture/buffer.h"

/* Who reads the records. */
typedef struct QlogBufferedReader
{
	bool		(*wants) (void *context, const QlogRecord *record);
	QcPastVisitor visit;
	void	   *context;

	/*
	 * The rows that were left out, because the ids of their jobs could not be read. Both begin as
	 * zeros.
	 */
	uint64		nlost;
	QcPastGap	lost;
} QlogBufferedReader;

/* Visit the rows of the wanted records in a copy of the buffer. This may read messages, so no lock may be held. */
extern void qlog_buffered_read(QlogBufferedReader *reader, const uint8 *records, Size len);

#endif							/* QLOG_PAST_BUFFERED_H */
