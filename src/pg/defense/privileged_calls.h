/*
 * privileged_calls.h
 *		Locking one of our extensions before a function of it runs as a superuser (pg/catalog/extension_lock.h).
 *
 * PostgreSQL calls the hook for each function that is SECURITY DEFINER or has a SET clause. It also refuses
 * those of an outdated qlog_jobs (pg/catalog/jobs_version.h).
 */
#ifndef QLOG_DEFENSE_PRIVILEGED_CALLS_H
#define QLOG_DEFENSE_PRIVILEGED_CALLS_H

/* Install the hook of the function manager. */
extern void qlog_privileged_calls_init(void);

#endif							/* QLOG_DEFENSE_PRIVILEGED_CALLS_H */
