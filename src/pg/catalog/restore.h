/*
 * restore.h
 *		Making a dump's definitions and its messages come out the same in either order.
 *
 * They are rows of different tables, and pg_restore --jobs loads these in any order and in several
 * sessions. A lock keeps the two kinds of transaction apart, which leaves two cases:
 *
 * - The messages come first, and make a queue with defaults. That queue takes the definition later.
 * - The definition comes first. Its pause, max_bytes and delay then do not apply to the messages.
 *
 * Call these functions after qlog_enter. They may wait for the lock, and keep it until the transaction ends.
 */
#ifndef QLOG_CATALOG_RESTORE_H
#define QLOG_CATALOG_RESTORE_H

#include "postgres.h"

#include "nodes/nodes.h"

#include "pg/catalog/restoring.h"
#include "pg/xact/stage.h"

/* Call this before a SET or a COPY, which may show that a restore begins or has ended. */
extern void qlog_restore_note_statement(const Node *statement);

/* Return a number that changes whenever this session may have begun or ended a restore. */
extern uint64 qlog_restore_number(void);

/*
 * Do the rows of all tables commit together? pg_restore --transaction-size sends BEGIN too, but only after the settings
 * with which a dump begins.
 */
extern bool qlog_restore_is_one_transaction(void);

/* Call this before each push of a dumped message. It lifts no limit that the current role could not lift itself. */
extern void qlog_restore_before_message(QlogName name);

/* Call this before a dumped definition is looked at. */
extern void qlog_restore_before_definition(QlogName name);

/* May this queue have been made for a dump's messages, so that it is to take these dumped options? */
extern bool qlog_restore_awaits_definition(QlogName name, const QlogQueue *queue, const QcOptions *dumped);

#endif							/* QLOG_CATALOG_RESTORE_H */
