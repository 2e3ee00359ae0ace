/*
 * forwarded.h
 *		The statements that Citus has sent to this node for a client of another one.
 *
 * Citus takes a SELECT on a distributed table for a read, even if it calls queue_push. Unless the connection has also
 * written, Citus ignores a failure of its COMMIT. Outside a transaction block it sends no BEGIN either, so the push
 * commits at once. That is right only if the client's whole transaction is this one statement on this one shard, and a
 * worker cannot tell whether it is.
 */
#ifndef QLOG_XACT_FORWARDED_H
#define QLOG_XACT_FORWARDED_H

#include "postgres.h"

typedef enum QlogForwarded
{
	QLOG_FORWARDED_NOTHING,
	QLOG_FORWARDED_READ,		/* a SELECT on tables */
	QLOG_FORWARDED_WRITE,		/* an INSERT, UPDATE, DELETE or MERGE */
	QLOG_FORWARDED_OTHER		/* such as a delegated call, or a WITH clause that writes */
} QlogForwarded;

/* Note the statement that Citus has sent. It counts until the next one, so also for its triggers and its commit. */
extern void qlog_forwarded_begin(QlogForwarded kind);

/* Return the kind of that statement. */
extern QlogForwarded qlog_forwarded_kind(void);

/* Note that the statement, or one that it runs, writes a table. */
extern void qlog_forwarded_note_write(void);

/* Forget all this at the end of the transaction. */
extern void qlog_forwarded_reset(void);

/* Before a push: refuse it if Citus would not notice its loss, and warn if it may commit apart from its transaction. */
extern void qlog_forwarded_check_push(void);

#define QLOG_HINT_LOOP \
	"To push on the node to which you are connected, loop over the rows in a function or a DO block: FOR r IN SELECT ... LOOP PERFORM queue_push(...); END LOOP."

#endif							/* QLOG_XACT_FORWARDED_H */
