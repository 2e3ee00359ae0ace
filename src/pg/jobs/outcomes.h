/*
 * outcomes.h
 *		Storing outcomes for an ack that is not job_ack_batch().
 */
#ifndef QLOG_JOBS_OUTCOMES_H
#define QLOG_JOBS_OUTCOMES_H

#include "postgres.h"

#include "nodes/pg_list.h"
#include "utils/uuid.h"

/* A job that the transaction has acknowledged. */
typedef struct QlogAckedJob
{
	pg_uuid_t	id;
	int32		attempt;
	Datum		partition;		/* text */
} QlogAckedJob;

/*
 * Of these QlogAckedJob of one lease, end those for which a flow waits, each with an outcome that has no result. The
 * caller has set a snapshot.
 */
extern void qlog_outcomes_of_members(uint64 lease, const List *jobs);

#endif							/* QLOG_JOBS_OUTCOMES_H */
