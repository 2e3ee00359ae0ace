/*
 * findings.h
 *		The findings that one query of qlog_health collects.
 */
#ifndef QLOG_HEALTH_FINDINGS_H
#define QLOG_HEALTH_FINDINGS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "pg/figures/stat_copy.h"

typedef enum Severity
{
	SEVERITY_CRITICAL,
	SEVERITY_WARNING,
	SEVERITY_INFO,
	SEVERITIES
} Severity;

/* One row. */
typedef struct Finding
{
	const char *code;
	const char *queue;			/* these two may be NULL */
	const char *group;
	const char *detail;
	const char *hint;
} Finding;

/* A queue in which the last tick of a schedule may be dead or unconsumed. */
typedef struct Troubled
{
	uint64		id;
	const char *name;
	int64		last_death;		/* of its dead letters, or 0 without any */
	bool		lacks_groups;
	List	   *stopped;		/* the names of the groups that have no consumer, or are behind */
} Troubled;

/* One call, and the queue and group that it has reached. */
typedef struct Health
{
	int64		now;
	int64		idle_us;
	int64		behind_us;
	bool		behind_is_given;	/* by the caller, instead of the default */
	const QlogStatName *queue;	/* or NULL */
	const QlogStatGroup *group; /* or NULL */
	QlogAgeAllowance allowance; /* for the ages of all groups */
	uint64		removed_from;	/* the last queue that was found to have lost unread messages */
	bool		has_old_leases; /* the next list has been made */
	List	   *old_leases;		/* QlogStatLease: those that may be held by a hung consumer */
	List	   *troubled;		/* Troubled */
	List	   *findings[SEVERITIES];
} Health;

/* Add a finding about the queue and the group that the call has reached, if any. */
extern void qlog_health_add(Health *health, Severity severity, const char *code, const char *detail, const char *hint);

/* Return a number with its noun, as in "1 event" or "2 events". */
extern char *qlog_health_count(uint64 n, const char *noun);

/* Return the time since an earlier reading of the wall clock. */
extern int64 qlog_health_age(const Health *health, int64 at);

/* Round a duration down to the largest unit of which it has two. */
extern char *qlog_health_duration(int64 us);

/* Is the group paused by a back-off, or was its last delivery refused? */
extern bool qlog_health_backs_off(const QlogStatGroup *group);

/* Does the group deserve the finding only_failures? */
extern bool qlog_health_only_fails(const Health *health, const QlogStatGroup *group);

#endif							/* QLOG_HEALTH_FINDINGS_H */
