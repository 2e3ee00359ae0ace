/*
 * job_findings.h
 *		The findings of qlog_health about flows, handlers and schedules.
 */
#ifndef QLOG_HEALTH_JOB_FINDINGS_H
#define QLOG_HEALTH_JOB_FINDINGS_H

#include "pg/health/findings.h"

/* Add these findings. The queues must have been judged, because that fills health->troubled. */
extern void qlog_health_judge_jobs(Health *health);

#endif							/* QLOG_HEALTH_JOB_FINDINGS_H */
