/*
 * overflows.h
 *		The pushes in a row that the option max_bytes has refused.
 *
 * A queue can refuse every push well below its limit, if its messages are large. So the size of
 * the queue does not show the trouble, and qlog_health needs this count.
 *
 * An accepted push does no work here. It changes the queue's count of pushed messages, and that
 * outdates the refusals. The table is small and not stored: if a thousand queues are full, those
 * whose last refusal is oldest are forgotten.
 */
#ifndef QLOG_SHARED_OVERFLOWS_H
#define QLOG_SHARED_OVERFLOWS_H

#include "postgres.h"

/* The refusals of one queue since its last accepted push. */
typedef struct QlogOverflows
{
	uint64		count;
	uint64		bytes;			/* the least room that the last one needed */
	int64		last_at;		/* monotonic */
} QlogOverflows;

extern Size qlog_overflows_size(void);
extern void qlog_overflows_init(void *block, bool fresh);

/* Count a refused push that needed at least so many bytes. Takes the state lock in shared mode. */
extern void qlog_overflows_count(uint64 queue, uint64 bytes);

/* Return the refusals of a queue. Takes the state lock in shared mode if it has ever had some. */
extern QlogOverflows qlog_overflows_of(uint64 queue);

#endif							/* QLOG_SHARED_OVERFLOWS_H */
