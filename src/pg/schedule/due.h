/*
 * due.h
 *		What a database's process does for schedules and for the extension qlog_jobs.
 */
#ifndef QLOG_SCHEDULE_DUE_H
#define QLOG_SCHEDULE_DUE_H

#include "postgres.h"

#include "datatype/timestamp.h"

/*
 * Push ticks that are due in this database, and run its upkeep if that is due. Returns when to call
 * again, or DT_NOEND for never. The work of one call is bounded, so the time may have passed already.
 *
 * The caller is a background process of a primary, connected as a superuser, and is in no transaction. It has
 * pinned search_path, READ COMMITTED and a lock_timeout, and the database is in the registry.
 * The call starts and ends its own transactions, runs no code of a user, and catches its errors.
 * `failure` gets the error that stops all schedules, as in a read-only database, or else the empty string.
 */
extern TimestampTz qlog_due_work(char *failure, Size size);

#endif							/* QLOG_SCHEDULE_DUE_H */
