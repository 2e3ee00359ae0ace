/*
 * buffer.h
 *		The ring of records in shared memory.
 *
 * Any process appends, and the sweeper moves the records into files. Nobody waits for room: a record without room is
 * dropped, and noted as a gap. The functions take the buffer's lock themselves, and never raise.
 */
#ifndef QLOG_CAPTURE_BUFFER_H
#define QLOG_CAPTURE_BUFFER_H

#include "pg/capture/records.h"

#include "core/past/inventory.h"

#define QLOG_BUFFER_SIZE ((Size) 16 * 1024 * 1024)
#define QLOG_BUFFER_WORTH_FILING ((Size) 256 * 1024)

/* The buffer at one moment. The counters begin with the server. */
typedef struct QlogBufferFigures
{
	uint64		tail;			/* the bytes [tail, head) are whole records; both numbers only grow */
	uint64		head;
	uint64		rows;			/* captured, including the dropped ones */
	uint64		dropped;
	QcPastGap	lost;			/* the dropped rows that the inventory does not know yet; `queues`
								 * is 0 if there are none */
} QlogBufferFigures;

extern Size qlog_buffer_size(void);
extern void qlog_buffer_init(void *block, bool fresh);

/* Append these records. is_durable says that no crash can undo their events. */
extern void qlog_buffer_append(const uint8 *records, Size len, bool is_durable);

/* Count rows that were dropped elsewhere. The gap says when they happened, and may concern no queue. */
extern void qlog_buffer_drop(uint64 rows, QcPastGap gap);

extern QlogBufferFigures qlog_buffer_figures(void);

/* Copy len bytes from `from` on. Returns false if some have been overwritten, which cannot happen to the sweeper. */
extern bool qlog_buffer_copy(uint8 *out, uint64 from, Size len);

/* For the sweeper: return the time of the first record, or PG_INT64_MAX. */
extern int64 qlog_buffer_first_time(void);

/* For the sweeper: free the oldest bytes. */
extern void qlog_buffer_advance(Size len);

/* For the sweeper: the inventory has the gap of these figures. */
extern void qlog_buffer_forget_lost(const QlogBufferFigures *figures);

/* For the sweeper: has a record that is not durable been appended since the last call? */
extern bool qlog_buffer_take_undurable(void);

/* Count this process until it exits, because it may have events by then. A stop waits for all such processes but its own. */
extern void qlog_buffer_join(void);
extern bool qlog_buffer_has_others(void);

#endif							/* QLOG_CAPTURE_BUFFER_H */
