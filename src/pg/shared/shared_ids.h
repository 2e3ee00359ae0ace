/*
 * shared_ids.h
 *		A shared cache from the place of a recently delivered message to its id.
 *
 * A runner answers on other connections than it pops on. Without this cache each of them would read all
 * messages of a lease, only to learn their ids. It has a fixed size, needs no lock and is never stored.
 *
 * An entry cannot become wrong. It names no lease, and while the shared memory lasts, a place never holds
 * another message: partition ids are unique among all databases, a pop reads only committed messages,
 * and only a start can cut the logs, which precedes every pop. Whether a lease holds the place is for the state to say.
 */
#ifndef QLOG_SHARED_SHARED_IDS_H
#define QLOG_SHARED_SHARED_IDS_H

#include "postgres.h"

#include "core/past/row.h"

/* The place and the id of a leased message, and what else its history needs. */
typedef struct QlogLeasedId
{
	uint64		partition;
	uint64		position;
	uint8		id[QC_ID_SIZE];
	uint64		dedup;			/* see qc_past_dedup */
	uint32		earlier_attempts;	/* that its frame counts */
} QlogLeasedId;

static inline QlogLeasedId
qlog_leased_id(uint64 partition, uint64 position, const QcMessage *message)
{
	QlogLeasedId leased = {.partition = partition, .position = position, .dedup = qc_past_dedup(message),
		.earlier_attempts = (uint32) qc_message_attempts(message, 0)};

	memcpy(leased.id, message->id, QC_ID_SIZE);
	return leased;
}

extern Size qlog_shared_ids_size(void);
extern void qlog_shared_ids_init(void *block, bool fresh);

/* Note the ids of n messages, which replace older ones. */
extern void qlog_shared_ids_note(const QlogLeasedId *messages, uint32 n);

/* Find the id of the message in a place. Returns false if it is not known. */
extern bool qlog_shared_ids_find(uint64 partition, uint64 position, QlogLeasedId *message);

#endif							/* QLOG_SHARED_SHARED_IDS_H */
