/*
 * finish.h
 *		Deleting and rescheduling messages at COMMIT (doc/internals/protocol.md, C17).
 *
 * A call locks the message (lock.h), and stages a request (pg/xact/stage_finish.h). finish_commit.c turns the
 * requests into effects. A dead letter is purged or redriven instead.
 *
 * `due` is QLOG_DELETE or a result of qlog_finish_due, and `group` an id or QLOG_ALL_GROUPS. No lock may be held.
 */
#ifndef QLOG_CHANGE_FINISH_H
#define QLOG_CHANGE_FINISH_H

#include "pg/base/times.h"
#include "pg/change/lock.h"

/* Raise 42501 unless the current role has the privilege pop or manage. */
extern void qlog_finish_check_privilege(const QlogQueue *queue, QlogName name);

/*
 * Raise 42501 unless the current role may withdraw this message by its id. Knowing the id is the
 * right to do so, except that a dedup id gives it away and a number can be guessed.
 */
extern void qlog_finish_check_pusher(const QlogQueue *queue, const QcMessage *message, const char *verb);

/* Convert the time at which a message is to be visible. Raises 22023, naming `argument`, for infinity. */
extern int64 qlog_finish_due(TimestampTz at);

/*
 * Stage a delete or a reschedule of a copy that was just locked, or of the transaction's own push if its
 * partition is 0. Returns false if the transaction has finished it already. May read messages (fetch.h).
 * A dead letter needs the privilege manage. `command` is that of a DELETE or UPDATE, or else invalid.
 */
extern bool qlog_finish_locked(const QlogQueue *queue, QlogName queue_name, QlogCopy *copy, uint64 group, int64 due, CommandId command);

/* The same for making a dead letter of a copy that is none yet, in one group (finish_dead.h). */
extern bool qlog_finish_as_dead(const QlogQueue *queue, QlogName queue_name, const QlogCopy *copy, uint64 group, CommandId command);

/*
 * At PRE_COMMIT, if the request takes a message of an ordered partition from its lease, lock the lease's later
 * messages there and reschedule them to now. Otherwise their consumer would finish them first.
 */
extern void qlog_finish_followers(const QlogQueue *queue, QlogName queue_name, const QlogFinish *request);

/*
 * At PRE_COMMIT, raise 55000 if the transaction would undo the pause of this request, with an answer, a purge or
 * one of these seeks (seek_removals.h).
 */
extern void qlog_finish_check_pause(const QlogFinish *request, const List *seeks);

/* Raise 22023: a message that was replaced while it is leased can hold no pause. */
extern _Noreturn void qlog_finish_refuse_replaced_pause(void);

/* Lock all unfinished copies of a committed message, and stage their requests for all groups. The current role is checked for each. */
extern bool qlog_finish_by_id(const QlogQueue *queue, QlogName queue_name, const uint8 *id, int64 due);

/* Likewise for a cancel, which is a delete that passes over leased copies and dead letters. */
extern bool qlog_finish_unheld(const QlogQueue *queue, QlogName queue_name, const uint8 *id);

/* Like qlog_finish_by_id for the transaction's own pushes with one of the n sorted ids. Sets found[i] for each that it stages. */
extern void qlog_finish_own(const QlogQueue *queue, QlogName queue_name, const uint8 *ids, uint32 n, int64 due,
							bool *found);

/* Is the queue of a request dropped by this transaction? Its lock keeps others from doing so. */
extern bool qlog_finish_queue_is_dropped(uint64 queue);

/* Return the value of QcFinish.copied for a message that is removed for all groups, perhaps because a push replaces it. */
extern uint8 qlog_finish_kind_of_removal(const QlogFinish *request, bool is_replaced);

#endif							/* QLOG_CHANGE_FINISH_H */
