/*
 * jobs_version.h
 *		The oldest version of qlog_jobs that this library works with.
 *
 * An older one is "outdated". None of its functions runs, since those before 1.7 let any role run code as a superuser.
 * Queues, dumps and the update do not need them. No other code asks for the version of qlog_jobs.
 *
 * Call these functions in a transaction. They read no catalog as long as no function has changed.
 */
#ifndef QLOG_CATALOG_JOBS_VERSION_H
#define QLOG_CATALOG_JOBS_VERSION_H

#include "postgres.h"

/* Does this database have a qlog_jobs that is not outdated? */
extern bool qlog_jobs_is_usable(void);

/* Raise 42883 with the command to run, if this database has an outdated qlog_jobs. */
extern void qlog_jobs_refuse_outdated(void);

/* The same, but only if this function belongs to it. */
extern void qlog_jobs_refuse_outdated_function(Oid function);

/* Does this text contain the message of that error? It may be NULL. */
extern bool qlog_jobs_was_outdated(const char *message);

/* Raise 42883 with the command to run, for a function of qlog itself whose declaration is below the same floor. */
[[noreturn]] extern void qlog_refuse_outdated_declaration(void);

/* Does this text contain the message of that error? It may be NULL. */
extern bool qlog_declaration_was_outdated(const char *message);

/* Register the callback that notices an installation or an update, and have each session announce the extension for its upkeep. */
extern void qlog_jobs_version_init(void);

#endif							/* QLOG_CATALOG_JOBS_VERSION_H */
