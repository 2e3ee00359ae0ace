/*
 * failure_findings.h
 *		The findings of qlog_health about deliveries that fail.
 */
#ifndef QLOG_HEALTH_FAILURE_FINDINGS_H
#define QLOG_HEALTH_FAILURE_FINDINGS_H

#include "pg/health/findings.h"

/* Judge the failures of the group that the call has reached. Takes the state lock if many of its messages wait. */
extern void qlog_health_judge_failures(Health *health, uint64 queue);

#endif							/* QLOG_HEALTH_FAILURE_FINDINGS_H */
