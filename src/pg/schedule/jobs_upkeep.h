/*
 * jobs_upkeep.h
 *		The work of job_upkeep, in a database's process.
 */
#ifndef QLOG_SCHEDULE_JOBS_UPKEEP_H
#define QLOG_SCHEDULE_JOBS_UPKEEP_H

#include "postgres.h"

#include "datatype/timestamp.h"

/* Run the upkeep of qlog_jobs if it is due, and return when it is due next. The rules are those of qlog_due_work. */
extern TimestampTz qlog_jobs_upkeep(void);

#endif							/* QLOG_SCHEDULE_JOBS_UPKEEP_H */
