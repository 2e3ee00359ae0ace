/*
 * stream.h
 *		The rows of a dump, in batches.
 */
#ifndef QLOG_DUMP_STREAM_H
#define QLOG_DUMP_STREAM_H

#include "postgres.h"

typedef struct QlogStream QlogStream;

/*
 * Begin the stream of pgmq's queues, or that of all others. Its resources go with the memory context. This function
 * and the next raise an error rather than leave out a message.
 */
extern QlogStream *qlog_stream_begin(MemoryContext memory, bool is_for_pgmq);

/* Return the next rows in the form of batch.h, or "" after the last one. The caller may use the text until the next call. */
extern char *qlog_stream_next(QlogStream *stream);

/* Have all rows been returned? */
extern bool qlog_stream_has_ended(const QlogStream *stream);

#endif							/* QLOG_DUMP_STREAM_H */
