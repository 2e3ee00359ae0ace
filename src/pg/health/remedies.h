/*
 * remedies.h
 *		The sentences that several hints of qlog_health share.
 *
 * A hint names the cause that holds, and a step that does no harm. It says so if a step removes
 * messages, or needs more than pg_monitor. A call in a hint has its arguments, ready to be run.
 * All functions speak of the queue that the call has reached.
 */
#ifndef QLOG_HEALTH_REMEDIES_H
#define QLOG_HEALTH_REMEDIES_H

#include "pg/health/findings.h"

/* Return the name of the queue, or of one of its groups, as an SQL literal. */
extern char *qlog_remedy_queue(const Health *health);
extern char *qlog_remedy_group(const QlogStatGroup *group);

/* Say how to end the pause of a side: "push", "pop" or "both". */
extern char *qlog_remedy_resume(const Health *health, const char *side);

/* Say how to end a group's own pause, which a resume of its queue does not end. */
extern char *qlog_remedy_resume_group(const Health *health, const QlogStatGroup *group);

/* Name a group at the start of a sentence. */
extern const char *qlog_remedy_group_title(const QlogStatGroup *group);

/* Say how to end the session of a process. `condition` begins the sentence, and `effect` ends it. */
extern char *qlog_remedy_terminate(const char *condition, int pid, const char *effect);

/* Does the group have a handler that the server runs? Takes the state lock. */
extern bool qlog_remedy_has_handler(uint64 queue, const QlogStatGroup *group);

/*
 * Say why the group's messages stay unfinished, and what helps. More consumers often do not.
 * `overdue` is the result of the group's walk. Takes the state lock.
 */
extern const char *qlog_remedy_backlog(const Health *health, uint64 queue, const QlogStatGroup *group,
									   const QlogStatOverdue *overdue);

#endif							/* QLOG_HEALTH_REMEDIES_H */
