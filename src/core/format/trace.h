/*
 * trace.h
 *		Trace contexts, the sampling of messages, and the files in which releases before 4.0 stored traces.
 *
 * An event about a message names it by its id. An answer names a lease and a range of positions
 * instead, because the process that records it has not read the messages. The reader matches each
 * answer with its deliveries.
 *
 * A block is a header, a Bloom filter and the compressed events. The filter is not needed
 * for a conversion (pg/past/old_traces.h). A file in traces/ is a row of blocks. A header
 * of zeros, or a block that reaches beyond the end of the file, ends it.
 *
 *	u16, u16		"QT", version 1
 *	u32, u32, u32	bytes of the filter, of the body, and of the events in it (at most 65,536)
 *	i64, i64		the oldest and the newest time of its events
 *	u64, u64		checksum of the body; checksum of the header up to here
 *	bytes			Bloom filter
 *	bytes			body: the events, as one zstd frame if the body is shorter than they are
 *
 * An event is:
 *
 *	u8			kind, a QcTraceKind
 *	i64			time, in microseconds since the Unix epoch
 *	4 x u64		queue, lease, partition, position
 *	4 x u32		count, attempt, role, process id
 *	16, 16, 8	message id, trace id, span id
 *	5 x u16 + n	consumer group, partition, application, client address, detail
 *
 * An answer covers `count` positions of a partition under its lease, or the whole lease if the
 * partition is 0. The outcome of a delivery is the earliest answer that covers it.
 */
#ifndef QC_FORMAT_TRACE_H
#define QC_FORMAT_TRACE_H

#include "core/format/effect.h"
#include "core/format/frame.h"

#define QC_TRACE_RAW_MAX	65536	/* bytes of the events in one block */
#define QC_TRACE_FILTER_MAX	4096
#define QC_TRACE_HEADER_SIZE 48
#define QC_SPAN_ID_SIZE		8

/* The place in this list is stored. */
typedef enum QcTraceKind
{
	QC_TRACE_ACKED,
	QC_TRACE_REJECTED,
	QC_TRACE_NACKED,
	QC_TRACE_RELEASED,
	QC_TRACE_ROLLED_BACK,
	QC_TRACE_LEASE_EXPIRED,
	QC_TRACE_PUSHED,
	QC_TRACE_DEDUPLICATED,
	QC_TRACE_DELIVERED,
	QC_TRACE_DEAD,
	QC_TRACE_REDRIVEN,
	QC_TRACE_CANCELLED,
	QC_TRACE_TTL_EXPIRED,
	QC_TRACE_NOTE,
	QC_TRACE_KINDS
} QcTraceKind;

/* A W3C trace context. All zeros mean that there is none, as in the standard. */
typedef struct QcTraceContext
{
	uint8_t		trace_id[QC_ID_SIZE];
	uint8_t		span_id[QC_SPAN_ID_SIZE];
} QcTraceContext;

/* One event. The strings are borrowed, and a field that does not apply is zero or empty. */
typedef struct QcTraceEvent
{
	QcTraceKind kind;
	int64_t		at;				/* microseconds since the Unix epoch */
	uint64_t	queue;
	uint64_t	lease;
	uint64_t	partition;		/* in an answer, 0 stands for the whole lease */
	uint64_t	position;		/* in an answer, the first one */
	uint32_t	count;			/* of an answer's positions */
	uint32_t	attempt;
	uint32_t	role;			/* 0 = a background process */
	uint32_t	pid;
	uint8_t		message_id[QC_ID_SIZE];
	QcTraceContext context;
	QcStr		group_name;
	QcStr		partition_name;
	QcStr		application;
	QcStr		client;
	QcStr		detail;
} QcTraceEvent;

/* The header of a block. */
typedef struct QcTraceBlock
{
	uint32_t	filter_len;
	uint32_t	body_len;		/* equal to raw_len if the events are not compressed */
	uint32_t	raw_len;
	int64_t		oldest;			/* the times of its events */
	int64_t		newest;
	uint64_t	checksum;		/* of the body */
} QcTraceBlock;

static inline bool
qc_trace_is_answer(QcTraceKind kind)
{
	return kind <= QC_TRACE_LEASE_EXPIRED;
}

/* Are all bytes of an id zero? */
extern bool qc_trace_id_empty(const uint8_t *id, size_t len);

/* Decode 2 * len lowercase hex digits. Returns false at any other character. */
extern bool qc_trace_hex(const uint8_t *digits, uint8_t *bytes, size_t len);

/*
 * Return the context in the top-level member "traceparent" of JSON headers, or an empty one if the
 * member is missing or malformed. Escapes in its name and value are not resolved.
 */
extern QcTraceContext qc_trace_context(const uint8_t *headers, size_t len);

/* Decode the next event. Returns false unless a whole one follows. */
extern bool qc_trace_get(QcReader *r, QcTraceEvent *event);

/* Return the number by which a message id is sampled. */
extern uint64_t qc_trace_key(const uint8_t id[QC_ID_SIZE]);

/* Decode a header. Returns QC_END if it is all zeros, QC_VERSION or QC_DAMAGED if it is wrong. */
extern QcStatus qc_trace_block_get(const uint8_t header[QC_TRACE_HEADER_SIZE], QcTraceBlock *block,
								   QcError *err);

/* Check a block's body, and unpack its block->raw_len bytes of events. */
extern QcStatus qc_trace_block_unpack(const QcTraceBlock *block, const uint8_t *body, uint8_t *raw,
									  QcError *err);

#endif							/* QC_FORMAT_TRACE_H */
