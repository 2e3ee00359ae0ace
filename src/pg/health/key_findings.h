/*
 * key_findings.h
 *		The findings of qlog_health about keys that wait on purpose, which the finding "behind" leaves out.
 */
#ifndef QLOG_HEALTH_KEY_FINDINGS_H
#define QLOG_HEALTH_KEY_FINDINGS_H

#include "pg/health/findings.h"

/* Add refused_keys and paused_keys for the group that the call has reached. Takes the state lock in shared mode. */
extern void qlog_health_judge_keys(Health *health, uint64 queue);

#endif							/* QLOG_HEALTH_KEY_FINDINGS_H */
