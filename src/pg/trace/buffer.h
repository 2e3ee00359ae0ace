/*
 * buffer.h
 *		The ring of encoded trace events in shared memory.
 *
 * Any process appends, and the sweeper moves the events into files. The functions take the ring's
 * lock themselves. Only qlog_trace_buffer_copy() can raise.
 */
#ifndef QLOG_TRACE_BUFFER_H
#define QLOG_TRACE_BUFFER_H

#include "postgres.h"

#define QLOG_TRACE_BUFFER_SIZE (4 * 1024 * 1024)

/* The end of the events that have left the ring. File 0 means none since the server's start. */
typedef struct QlogTraceMark
{
	uint64		file;
	uint64		bytes;
} QlogTraceMark;

/* The figures of the ring. The counters begin with the server. */
typedef struct QlogTraceFigures
{
	uint64		events;			/* captured, including the dropped ones */
	uint64		dropped;
	uint64		buffered;		/* bytes in the ring */
	QlogTraceMark mark;
} QlogTraceFigures;

extern Size qlog_trace_buffer_size(void);
extern void qlog_trace_buffer_init(void *block, bool fresh);

/* Append one event, or drop it if the ring is full. */
extern void qlog_trace_buffer_append(const uint8 *event, Size len);

/* Count an event that was dropped before it reached the ring. */
extern void qlog_trace_buffer_drop(void);

extern QlogTraceFigures qlog_trace_buffer_figures(void);

/* For the writer: copy up to `max` of the oldest bytes, and return their number. */
extern Size qlog_trace_buffer_peek(uint8 *out, Size max);

/* For the writer: free `len` bytes, count the events among them that were lost, and set the mark. */
extern void qlog_trace_buffer_advance(Size len, uint32 lost, QlogTraceMark mark);

/* Return a palloc'ed copy of all events in the ring, with the mark of the same moment. */
extern uint8 *qlog_trace_buffer_copy(Size *len, QlogTraceMark *mark);

/*
 * Note, or ask, that a lease holds no sampled message, so that its answers need no events. A note
 * may be forgotten, which only costs a needless event. These two take no lock.
 */
extern void qlog_trace_set_unsampled(uint64 lease);
extern bool qlog_trace_is_unsampled(uint64 lease);

#endif							/* QLOG_TRACE_BUFFER_H */
