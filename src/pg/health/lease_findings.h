/*
 * lease_findings.h
 *		The findings of qlog_health about consumers that hang.
 */
#ifndef QLOG_HEALTH_LEASE_FINDINGS_H
#define QLOG_HEALTH_LEASE_FINDINGS_H

#include "pg/health/findings.h"

/* Judge the leases of the group that the call has reached. Takes the state lock if one of them is old. */
extern void qlog_health_judge_leases(Health *health, uint64 queue);

#endif							/* QLOG_HEALTH_LEASE_FINDINGS_H */
