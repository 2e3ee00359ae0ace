/*
 * dismiss.h
 *		Ending the processes of a database for a statement that needs it without sessions.
 *
 * These are DROP DATABASE, ALTER DATABASE with RENAME or SET TABLESPACE, and CREATE DATABASE for its template.
 * The job of a process that is ended is rolled back, and loses no attempt.
 */
#ifndef QLOG_HANDLER_DISMISS_H
#define QLOG_HANDLER_DISMISS_H

/* Install the utility hook. Called by _PG_init(). */
extern void qlog_dismiss_init(void);

#endif							/* QLOG_HANDLER_DISMISS_H */
