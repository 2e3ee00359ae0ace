/*
 * plan_reads.h
 *		Whether a statement can read rows with the snapshot that it has begun with.
 */
#ifndef QLOG_READ_PLAN_READS_H
#define QLOG_READ_PLAN_READS_H

#include "postgres.h"

#include "nodes/plannodes.h"

/* In doubt, the answer is true. The function `pop` and its arguments do not count, since they come before its messages. */
extern bool qlog_plan_reads_rows(const PlannedStmt *statement, Oid pop);

#endif							/* QLOG_READ_PLAN_READS_H */
