/*
 * stage_finish.h
 *		The deletes and reschedules that the current transaction has asked for.
 *
 * A request names a message that the transaction has locked, and what is to become of it. All requests
 * together decide the effects, so pg/change/finish_commit.c makes these only at PRE_COMMIT. Requests are never
 * changed: a later one overrides an earlier one, so a rollback just cuts the list.
 */
#ifndef QLOG_XACT_STAGE_FINISH_H
#define QLOG_XACT_STAGE_FINISH_H

#include "pg/xact/stage.h"

#define QLOG_ALL_GROUPS QC_NO_GROUP
#define QLOG_DELETE		0		/* in the place of a due time */

/* One request. The first two fields are the key of its chain. */
typedef struct QlogFinish
{
	uint64		queue;
	uint8		id[QC_ID_SIZE];
	uint64		partition;		/* or delay side queue; 0 for a push of this transaction */
	uint64		position;
	uint64		dedup;			/* see qc_past_dedup */
	int64		due;			/* microseconds since the Unix epoch, or QLOG_DELETE */
	uint32		group;			/* id, or QLOG_ALL_GROUPS */
	uint32		previous;		/* index + 1 of the previous request with this key */
	uint32		addressee;		/* id + 1 of the only group to which a replaced message was sent,
								 * or 0 */
	CommandId	command;		/* of the DELETE or UPDATE; InvalidCommandId for a function */
	bool		in_place:1;		/* prefer the group's cursor to a gap or a copy, as an answer does */
	bool		addressed:1;	/* the message is for this group alone, and others pass over it */
	bool		reads:1;		/* it stands for a delivery, which only a copy can count */
	bool		frees_flight:1; /* a withdrawal whose delete frees more memory than its range takes */
	bool		unlocked:1;		/* the memory had no room for a lock (pg/change/cancel_overflow.h) */
	bool		keeps_id:1;		/* a group has finished the message, so a delete frees no dedup id */
	bool		dies:1;			/* a delete that leaves a dead letter (pg/change/finish_dead.h) */
	bool		is_ack:1;		/* a delete that the history shows as an ack, as in pgmq */
	bool		is_replaced:1;	/* a delete for a push that replaces the message */
	bool		withdraws;		/* the message is finished and not locked; only its dedup id is
								 * freed */
	bool		whole;			/* with the earlier requests, all these groups are treated alike */
} QlogFinish;

/* Append a request. May raise 25000 and 54000. */
extern void qlog_stage_finish(const QlogFinish *request);

/*
 * Return the request that is in force for a message and a group, or NULL. With QLOG_ALL_GROUPS
 * that is the newest for any group. The pointer is valid until the next request is staged.
 * Never allocates.
 */
extern const QlogFinish *qlog_stage_find_finish(uint64 queue, const uint8 *id, uint64 partition, uint64 position,
												uint64 group);

/* The same among the first `before` requests. A statement thus ignores its own. */
extern const QlogFinish *qlog_stage_find_finish_before(uint64 queue, const uint8 *id, uint64 partition, uint64 position, uint64 group,
													   uint32 before);

/*
 * Find the request for a committed message by its place alone. This needs qlog_stage_index_places
 * after the last request, and then never allocates.
 */
extern void qlog_stage_index_places(void);
extern const QlogFinish *qlog_stage_finish_at(uint64 partition, uint64 position, uint64 group);

/* The number of requests so far. */
static inline uint32
qlog_stage_finishes(void)
{
	return qlog_stage.nfinishes;
}

/* Return the newest request for a message with this id, wherever it is, or NULL. Never allocates. */
extern const QlogFinish *qlog_stage_newest_finish(uint64 queue, const uint8 *id);

/* Let the newest request stand for a delivery. The second function counts such requests for a message, and never allocates. */
extern void qlog_stage_count_read(void);
extern uint32 qlog_stage_reads(uint64 queue, const uint8 *id);

/* Stage a purge. The second function tells whether the transaction has one that covers a partition. */
extern void qlog_stage_purge(const QcPurge *purge);
extern bool qlog_stage_purges(uint64 queue, uint64 partition);

/* Does the transaction delete a message with this id for all groups? Never allocates. */
extern bool qlog_stage_deletes(uint64 queue, const uint8 *id);

/*
 * Like qlog_stage_read for an operation with messages, but leave out those that the transaction has deleted or
 * replaced. Only the number of the hashes is right.
 */
extern QcOp qlog_stage_read_kept(uint32 number);

/* Stage the operation that copies a message into a side queue of dead letters. */
extern void qlog_stage_letter(const QcDead *dead, const QlogTarget *side, const QcMessage *message);

/* Stage the removal of one dead letter. */
extern void qlog_stage_purge_letter(uint64 side, uint64 position);

/* Forget the index at the end of the transaction. */
extern void qlog_stage_finish_reset(void);

/*
 * At PRE_COMMIT, apply the requests for the transaction's own pushes to the staged operations.
 * `side` returns the id of a queue's delay side queue.
 */
extern void qlog_stage_revise_pushes(uint64 (*side) (uint64 queue));

/* Is the message of this reject deleted or rescheduled by a later request, among the first `before`? */
extern bool qlog_stage_overrides_reject(const QlogDone *done, uint32 before);

/* At PRE_COMMIT, take back the rejects of messages that were deleted or rescheduled afterwards. */
extern void qlog_stage_revise_rejects(void);

/* Raise 0A000: the requests treat the groups of a message differently, which has no place in any of them yet. */
extern _Noreturn void qlog_stage_refuse_split(void);

#endif							/* QLOG_XACT_STAGE_FINISH_H */
