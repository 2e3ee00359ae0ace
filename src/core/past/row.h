/*
 * row.h
 *		One event of one job, as the history's readers and its writer pass it around.
 */
#ifndef QC_PAST_ROW_H
#define QC_PAST_ROW_H

#include "core/format/trace.h"

#define QC_PAST_NAME_MAX 255	/* bytes of a partition, a group, an application or an address */
#define QC_PAST_TEXT_MAX 1024

/* OUTCOME(NAME, "name in SQL"). The place in this list is stored in the totals. */
#define QC_OUTCOME_LIST(OUTCOME) \
	OUTCOME(ACKED, "acked") \
	OUTCOME(FAILED, "failed") \
	OUTCOME(CONFLICT, "conflict") \
	OUTCOME(UNAVAILABLE, "unavailable") \
	OUTCOME(POSTPONED, "postponed") \
	OUTCOME(ROLLED_BACK, "rolled back") \
	OUTCOME(LEASE_EXPIRED, "lease expired") \
	OUTCOME(DEAD, "dead") \
	OUTCOME(REDRIVEN, "redriven") \
	OUTCOME(EXPIRED, "expired") \
	OUTCOME(DELETED, "deleted") \
	OUTCOME(REPLACED, "replaced") \
	OUTCOME(NOTE, "note")

typedef enum QcOutcome
{
#define QC_OUTCOME_ENUM(NAME, name) QC_OUTCOME_##NAME,
	QC_OUTCOME_LIST(QC_OUTCOME_ENUM)
#undef QC_OUTCOME_ENUM
	QC_OUTCOME_NONE
} QcOutcome;

/*
 * KIND(NAME, outcome, "event of queue_traces, or cause of queue_history_gaps"). The place in this list is stored.
 * The last three are removals, which concern many jobs and name none.
 */
#define QC_PAST_KIND_LIST(KIND) \
	KIND(ACKED, ACKED, "acked") \
	KIND(ACKED_BY_DELETE, ACKED, "cancelled") \
	KIND(FAILED, FAILED, "nacked") \
	KIND(CONFLICT, CONFLICT, "released") \
	KIND(UNAVAILABLE, UNAVAILABLE, "released") \
	KIND(POSTPONED, POSTPONED, "released") \
	KIND(ROLLED_BACK, ROLLED_BACK, "rolled back") \
	KIND(ROLLED_BACK_IN_CONFLICT, CONFLICT, "rolled back") \
	KIND(LEASE_EXPIRED, LEASE_EXPIRED, "lease expired") \
	KIND(REJECTED, DEAD, "rejected") \
	KIND(DEAD, DEAD, "dead") \
	KIND(REDRIVEN, REDRIVEN, "redriven") \
	KIND(EXPIRED, EXPIRED, "ttl expired") \
	KIND(DELETED, DELETED, "cancelled") \
	KIND(REPLACED, REPLACED, "cancelled") \
	KIND(NOTE, NOTE, "note") \
	KIND(PUSHED, NONE, "pushed") \
	KIND(DEDUPLICATED, NONE, "deduplicated") \
	KIND(DELIVERED, NONE, "delivered") \
	KIND(PURGE, NONE, "purge") \
	KIND(SEEK, NONE, "seek") \
	KIND(RETENTION, NONE, "retention")

typedef enum QcPastKind
{
#define QC_PAST_KIND_ENUM(NAME, outcome, name) QC_PAST_##NAME,
	QC_PAST_KIND_LIST(QC_PAST_KIND_ENUM)
#undef QC_PAST_KIND_ENUM
	QC_PAST_KINDS
} QcPastKind;

#define QC_PAST_BIT(kind)	(UINT32_C(1) << (kind))
#define QC_PAST_EVERYDAY	(QC_PAST_BIT(QC_PAST_ACKED) | QC_PAST_BIT(QC_PAST_ACKED_BY_DELETE) | QC_PAST_BIT(QC_PAST_POSTPONED))
#define QC_PAST_REMOVALS	(QC_PAST_BIT(QC_PAST_PURGE) | QC_PAST_BIT(QC_PAST_SEEK) | QC_PAST_BIT(QC_PAST_RETENTION))

/* Bits of QcPastRow.flags. */
#define QC_PAST_LISTED		1	/* queue_history shows it, and the totals count it */
#define QC_PAST_TRACED		2	/* queue_traces shows it, and `trace` is filled in */
#define QC_PAST_HAD_TEXT	4	/* it came with a text, which a copy of the row keeps */

/* What only the row of a traced message has. */
typedef struct QcPastTrace
{
	uint64_t	lease;			/* of a delivery or its end, or 0 */
	uint64_t	position;		/* plus one; 0 if it is not known */
	uint32_t	role;			/* of the session that acted; 0 for a background process */
	uint32_t	pid;
	QcStr		application;
	QcStr		client;
	QcTraceContext context;
} QcPastTrace;

/* A row. Its strings are borrowed, and one whose bytes are NULL is unknown. Times are microseconds since the Unix epoch. */
typedef struct QcPastRow
{
	/* The event, which several rows may share. */
	uint8_t		kind;			/* QcPastKind */
	uint8_t		flags;
	uint8_t		cause;			/* QC_DEAD_*, if the server gives the reason for a death */
	bool		continues;		/* the event is that of the previous row */
	uint32_t	role;
	uint64_t	queue;			/* see qc_options_past_id */
	int64_t		at;
	int64_t		popped_at;		/* or 0 */
	uint64_t	removed;		/* the jobs of a removal */
	QcStr		worker;
	QcStr		group;
	QcStr		text;

	/* The job. */
	uint8_t		id[QC_ID_SIZE];
	uint64_t	dedup;			/* see qc_past_dedup */
	uint32_t	attempt;
	QcStr		partition;

	QcPastTrace trace;			/* of the event; it comes last, so that a copy can leave it out */
} QcPastRow;

/* Take a row, which is valid only during the call. */
typedef void (*QcPastVisitor) (void *context, const QcPastRow *row);

extern QcOutcome qc_past_outcome(QcPastKind kind);
extern const char *qc_past_kind_name(QcPastKind kind);
extern const char *qc_outcome_name(QcOutcome outcome);

/* Return the hash under which the history finds a dedup id, given the result of qc_frame_hash. It is never 0. */
static inline uint64_t
qc_past_dedup_of_hash(const uint8_t hash[QC_HASH_SIZE])
{
	return qc_load_u64(hash) | 1;
}

/* The same for a message, or 0 if it has no dedup id. */
static inline uint64_t
qc_past_dedup(const QcMessage *message)
{
	uint8_t		hash[QC_HASH_SIZE];

	if (message->dedup_len == 0)
		return 0;
	qc_frame_hash(message, hash);
	return qc_past_dedup_of_hash(hash);
}

/* Return the random half of an id. */
static inline uint64_t
qc_past_id_tail(const uint8_t id[QC_ID_SIZE])
{
	return qc_load_u64(id + 8);
}

/* A word says roughly which queues a file or a gap concerns. Return the bit of a queue in it. */
static inline uint64_t
qc_past_queue_bit(uint64_t queue)
{
	return UINT64_C(1) << queue % 64;
}

#endif							/* QC_PAST_ROW_H */
