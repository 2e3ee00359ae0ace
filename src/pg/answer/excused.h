/*
 * excused.h
 *		The messages that were recently given back or rejected out of a lease that went on.
 *
 * An ack may name such a message, but not one that an earlier transaction has acknowledged (strays.h).
 * A lease only counts its acks, so these notes tell the two apart. They are made for failures, so that an ack costs nothing more.
 *
 * The table has a fixed size and is never stored. A message whose note is lost counts as acknowledged, so forgetting never
 * lets work commit twice. All functions take the state lock.
 */
#ifndef QLOG_ANSWER_EXCUSED_H
#define QLOG_ANSWER_EXCUSED_H

#include "pg/shared/shared_ids.h"

extern Size qlog_excused_size(void);
extern void qlog_excused_init(void *block, bool fresh);

/* Note that n messages have left the lease without an ack. */
extern void qlog_excused_note(uint64 lease, const QlogLeasedId **messages, uint32 n);

/* The same for a reject. The notes are made at COMMIT, unless the current savepoint is rolled back. */
extern void qlog_excused_note_at_commit(uint64 lease, const QlogLeasedId **messages, uint32 n);

/* Is the message with this id noted for the lease? */
extern bool qlog_excused_has(uint64 lease, const uint8 *id);

#endif							/* QLOG_ANSWER_EXCUSED_H */
