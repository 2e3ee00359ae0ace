/*
 * finish_capture.h
 *		Recording deletes and reschedules in the history.
 *
 * Later requests override earlier ones, so a committed message gets its rows only at PRE_COMMIT: one for each group
 * that had not finished it. The caller calls qlog_capture_reserve before it takes the state lock.
 */
#ifndef QLOG_CHANGE_FINISH_CAPTURE_H
#define QLOG_CHANGE_FINISH_CAPTURE_H

#include "pg/capture/flights.h"
#include "pg/xact/stage_finish.h"

#include "core/delivery/finish.h"

/* The leases under which the transaction has answered one message. Those answers have their own rows. */
typedef struct QlogOwnAnswers
{
	uint32		n;
	uint64		leases[QC_GROUPS_MAX];
} QlogOwnAnswers;

/* Find them for the message of a request. No lock may be held. */
extern void qlog_own_answers_find(const QlogFinish *request, QlogOwnAnswers *own);

/*
 * Record what a request does to one holder, or to a message in a queue without groups if that is NULL. The traces show a
 * delete once, so they get it only for the first holder. The caller holds the state lock.
 */
extern void qlog_finish_capture(const QlogFinish *request, const QcPartition *partition, const QcHolder *holder, bool is_first);

/* The same for all holders, each with its request or NULL. Without `requests`, `last` is for all. `own` may be NULL. */
extern void qlog_finish_capture_all(const QlogFinish *last, const QlogFinish *const *requests, const QcPartition *partition,
									const QcHolders *found, const QlogOwnAnswers *own);

#endif							/* QLOG_CHANGE_FINISH_CAPTURE_H */
