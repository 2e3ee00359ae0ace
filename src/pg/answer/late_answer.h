/*
 * late_answer.h
 *		Acks and rejects that do not find their messages in the lease (doc/internals/protocol.md, C13).
 *
 * If the lease has expired, the messages that nobody holds or has finished are delivered to this
 * transaction under a new lease, the *heir*, which is then answered as usual. So the log has only
 * ordinary entries. For any other message the answer is a *miss*, and the transaction may commit no work
 * (pg/xact/require_ack.h). Whatever is not known to be harmless is a miss. So is a call that is *void*, which
 * means that it finishes nothing.
 *
 * The arguments are those of qlog_lease_look(). No lock may be held.
 */
#ifndef QLOG_ANSWER_LATE_ANSWER_H
#define QLOG_ANSWER_LATE_ANSWER_H

#include "postgres.h"

/* What has come of a late answer. */
typedef struct QlogLateAnswer
{
	uint64		heir;			/* the caller must answer all its messages; 0 = there is none */
	bool		has_missed;		/* the caller must note that, unless the answer is a repeat */
	bool		is_void;		/* likewise, unless its call finishes messages of another lease */
} QlogLateAnswer;

/*
 * Settle an answer for which the lease has fewer messages than it may mean. An ack also gets its
 * receipt. May wait for another transaction.
 */
extern QlogLateAnswer qlog_late_answer(uint64 lease, bool by_id, Datum message_ids, bool is_ack);

/* May an answer that lacks a message have missed it? This looks at no single message, and takes none. */
extern bool qlog_late_has_missed(uint64 lease, bool by_id);

/* If the lease still runs, note the ids of an ack's uuid[] that it does not hold (strays.h). */
extern void qlog_late_note_strays(uint64 id, Datum message_ids);

/* Stage an ack whose argument `strict` is NULL, and return the number of its messages. The caller must deal with *is_void. */
extern int64 qlog_late_ack(uint64 lease, bool by_id, Datum message_ids, bool *is_void);

/* Like qlog_lease_ack_all(). Without ids, it also misses the messages that the lease has lost. */
extern int64 qlog_late_ack_strictly(uint64 lease, bool by_id, Datum message_ids, const char *who);

/* Return the heir of this lease if the transaction's last answer went to that, and otherwise the lease itself. */
extern uint64 qlog_late_heir_or_self(uint64 lease);

/*
 * Messages of a lease are about to be given back. If another session has popped them, their worker may not know
 * of that, and its ack must miss.
 */
extern void qlog_late_note_give_back(uint64 lease, bool is_whole);

/*
 * A nack, a release or a failure has found its lease gone. If that has expired, keep later answers to it from
 * finishing these messages.
 */
extern void qlog_late_give_back(uint64 lease, bool by_id, Datum message_ids);

#endif							/* QLOG_ANSWER_LATE_ANSWER_H */
