/*
 * withdraw.h
 *		Choosing the pushes that a transaction withdraws (core/delivery/withdraw.h), and staging the effects.
 *
 * A withdrawal needs no lock on its message, because it takes nothing from whoever holds that
 * (doc/internals/protocol.md, C21). No lock may be held.
 */
#ifndef QLOG_CHANGE_WITHDRAW_H
#define QLOG_CHANGE_WITHDRAW_H

#include "pg/group/copies.h"

#define QLOG_WITHDRAW_ITEMS 16

/* The effect that is being collected. It begins as zeros. */
typedef struct QlogWithdrawals
{
	uint64		queue;
	uint32		n;
	uint32		weight;
	int64		gaps;			/* new ranges of all effects so far */
	QcWithdrawItem items[QLOG_WITHDRAW_ITEMS];
} QlogWithdrawals;

/*
 * Must the delete of this copy or dead letter leave the message's dedup id taken? That is so if a consumer group has
 * finished the message, because a repeated push would give it to that group again.
 */
extern bool qlog_delete_keeps_id(const QlogQueue *queue, const QlogCopy *deleted);

/*
 * The transaction has just deleted this copy or dead letter. If no group waits for the message any more, ask
 * for the withdrawal of its finished copies, which would keep its dedup id for the queue's window.
 */
extern void qlog_withdraw_finished(const QlogQueue *queue, const QlogCopy *deleted);

/* At PRE_COMMIT, add the message of a request. Raises 53200 if the queue's share has no room for its range. */
extern void qlog_withdraw_add(QlogWithdrawals *all, const QlogFinish *request);

/* Stage what has been added since the last call. */
extern void qlog_withdraw_stage(QlogWithdrawals *all);

#endif							/* QLOG_CHANGE_WITHDRAW_H */
