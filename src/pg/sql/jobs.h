/*
 * jobs.h
 *		What the extension qlog_jobs needs and qlog's SQL does not offer.
 *
 * The scripts of qlog_jobs declare these functions themselves, so they work with any version of qlog's own
 * script. None of them waits for a lock on a name or lists the definitions of other queues.
 */
#ifndef QLOG_SQL_JOBS_H
#define QLOG_SQL_JOBS_H

#include "postgres.h"

/* If qlog_jobs is installed, let this database take over the flows that were copied into it. */
extern void qlog_jobs_finish_move(void);

/* If qlog_jobs is installed, tell it that this transaction loads a dump's messages into the queue of this name. */
extern void qlog_jobs_note_restore(Datum queue);

#endif							/* QLOG_SQL_JOBS_H */
