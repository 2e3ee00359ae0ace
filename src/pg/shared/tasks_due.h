/*
 * tasks_due.h
 *		Telling the launcher that a database has work for its process (registry.h).
 *
 * The calls that take effect at commit only make a note, so they may be repeated at no cost. The note survives the
 * rollback of a subtransaction, because a needless look does no harm. A transaction that has one cannot be prepared.
 * Nothing is stored: after a start or a promotion, every flagged database is due.
 * A call that arrives while the database's process is at work leads to another pass.
 */
#ifndef QLOG_SHARED_TASKS_DUE_H
#define QLOG_SHARED_TASKS_DUE_H

#include "postgres.h"

#include "access/xact.h"
#include "datatype/timestamp.h"

/*
 * At commit, load the handlers of a database again, and make it due. Call this when a handler is set, dropped,
 * released or renamed or gets another owner, and when a queue gets its task flag. A transaction can name one database.
 */
extern void qlog_handlers_changed(Oid database);

/* At commit, make this database due at the given time at the latest. This does nothing if no queue of it is flagged. */
extern void qlog_tasks_due_at(TimestampTz at);

/* The transaction callback. Call it after the transaction's queue work is settled, so that a new task flag is in force. */
extern void qlog_tasks_due_event(XactEvent event);

#endif							/* QLOG_SHARED_TASKS_DUE_H */
