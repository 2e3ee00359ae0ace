/*
 * limit_findings.h
 *		The findings of qlog_health about resources that run short, refused pushes, retention and expiry.
 */
#ifndef QLOG_HEALTH_LIMIT_FINDINGS_H
#define QLOG_HEALTH_LIMIT_FINDINGS_H

#include "pg/health/findings.h"
#include "pg/figures/limit_walk.h"

/* QlogLimitVisitor for a Health: judge a resource, unless the role may not see its queue. */
extern void qlog_health_judge_limit(void *context, const QlogLimit *limit);

/* Judge the queue that the call has reached, which has no consumer group. Takes the state lock. */
extern void qlog_health_judge_groupless(Health *health, uint64 queue);

/* Judge the messages that have expired in the queue that the call has reached. Takes the state lock. */
extern void qlog_health_judge_expiry(Health *health, uint64 queue);

#endif							/* QLOG_HEALTH_LIMIT_FINDINGS_H */
