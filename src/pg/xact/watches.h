/*
 * watches.h
 *		Noticing that a message which an open transaction has given back is delivered again (doc/internals/protocol.md, C13).
 *
 * A watch names the message by its id, so it also covers a copy that a redrive has made. A pop removes the watches on its
 * messages before it returns them. A COMMIT seals its watches, and a pop that meets a sealed one waits for that transaction.
 * So either the COMMIT learns of the delivery, or the next worker finds its rows.
 *
 * The table has a fixed size and is never stored, because a crash ends the transactions too. The state lock protects it.
 */
#ifndef QLOG_XACT_WATCHES_H
#define QLOG_XACT_WATCHES_H

#include "pg/base/args.h"

extern Size qlog_watches_size(void);
extern void qlog_watches_init(void *block, bool fresh);

/* Return the key of a message in a consumer group. A group's name, unlike its id, outlasts a seek. Needs no lock. */
extern uint64 qlog_watch_key(uint64 queue, QlogName group, const uint8 *id);

/*
 * Add a watch for this transaction, seal it, or remove it. The first returns false if the table is full, and the second
 * if the watch is gone. The caller holds the state lock exclusively.
 */
extern bool qlog_watch_add(uint64 key);
extern bool qlog_watch_seal(uint64 key);
extern void qlog_watch_remove(uint64 key);

/* A pop is about to return the n messages with these ids. Takes the state lock only if the queue may have watches, and may wait. */
extern void qlog_watches_note_delivery(uint64 queue, QlogName group, const uint8 *ids, uint32 n);

#endif							/* QLOG_XACT_WATCHES_H */
