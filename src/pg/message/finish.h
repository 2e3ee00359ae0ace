/*
 * finish.h
 *		Deleting and rescheduling messages at COMMIT (doc/protocol.md, C17).
 *
 * A call only checks that the message is unfinished, and stages a request (pg/xact/stage_finish.h).
 * It locks no message, so consumers go on until finish_commit.c claims it. Dead letters are the
 * exception: they are purged or redriven, under the lock of their side queue.
 *
 * `due` is QLOG_DELETE or a result of qlog_finish_due, and `group` an id or QLOG_ALL_GROUPS. No lock may be held.
 */
#ifndef QLOG_MESSAGE_FINISH_H
#define QLOG_MESSAGE_FINISH_H

#include "pg/base/times.h"
#include "pg/message/fetch.h"
#include "pg/xact/stage_finish.h"

/* Raise 42501 unless the current role has the privilege pop or manage. */
extern void qlog_finish_check_privilege(const QlogQueue *queue, QlogName name);

/*
 * Raise 42501 unless the current role may withdraw this message by its id. Knowing the id is the
 * right to do so, except that a dedup id gives it away and a number can be guessed.
 */
extern void qlog_finish_check_pusher(const QlogQueue *queue, const QcMessage *message, const char *verb);

/* Convert the time at which a message is to be visible. Raises 22023, naming `argument`, for infinity. */
extern int64 qlog_finish_due(TimestampTz at, const char *argument);

/*
 * Stage a delete or a reschedule of the message at `loc`, or of the transaction's own push if its
 * partition is 0. `dedup` says whether it has a dedup id. Returns false if the message is not unfinished
 * any more. May read messages (fetch.h). A dead letter needs the privilege manage.
 */
extern bool qlog_finish_stage(const QlogQueue *queue, QlogName queue_name, const QlogLocation *loc,
							  const uint8 *id, bool dedup, uint64 group, int64 due);

/* Likewise for those of the n numbered messages whose places are known (places.h). Sets found[i] for each that it stages. */
extern void qlog_finish_numbers(const QlogQueue *queue, QlogName queue_name, const uint64 *numbers, uint32 n, uint64 group, int64 due,
								bool *found);

/*
 * Likewise for all unfinished copies of a committed message. Returns the number of groups that have them,
 * which is 0 only if nothing is staged. Unless `trusted`, the current role is checked for each.
 */
extern uint32 qlog_finish_by_id(const QlogQueue *queue, QlogName queue_name, const uint8 *id, uint64 group, int64 due,
								bool trusted);

/* Likewise for the transaction's own pushes with one of the n sorted ids. Sets found[i] for each that it stages. */
extern void qlog_finish_own(const QlogQueue *queue, QlogName queue_name, const uint8 *ids, uint32 n, int64 due,
							bool *found);

#endif							/* QLOG_MESSAGE_FINISH_H */
