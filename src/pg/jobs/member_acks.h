/*
 * member_acks.h
 *		Ending the members of flows that were acknowledged without an outcome (pg/answer/members.h).
 *
 * This waits until PRE_COMMIT. So a worker that only acknowledges has changed no rows when its ack is checked for a miss,
 * and a savepoint that is rolled back costs nothing.
 */
#ifndef QLOG_JOBS_MEMBER_ACKS_H
#define QLOG_JOBS_MEMBER_ACKS_H

#include "postgres.h"

/* Call this if qlog_stage.acks_members is set, before qlog's own PRE_COMMIT. It may write rows, wait and raise. */
extern void qlog_member_acks_pre_commit(void);

#endif							/* QLOG_JOBS_MEMBER_ACKS_H */
