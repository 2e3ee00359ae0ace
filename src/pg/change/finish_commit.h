/*
 * finish_commit.h
 *		Turning a transaction's deletes and reschedules into operations, at PRE_COMMIT.
 */
#ifndef QLOG_CHANGE_FINISH_COMMIT_H
#define QLOG_CHANGE_FINISH_COMMIT_H

#include "postgres.h"

/* Stage the operations. has_cordons is the result of qlog_lockers_exclude(). */
extern void qlog_finish_stage(bool has_cordons);

/* Claim the dedup ids, and then pin the answers. These claims make the replacers of one id take turns. */
extern void qlog_finish_claim_ids(void);

#endif							/* QLOG_CHANGE_FINISH_COMMIT_H */
