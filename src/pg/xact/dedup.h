/*
 * dedup.h
 *		Recognizing known dedup ids at the push, and claiming new ones before the commit.
 *
 * Callers: pg/message/message.c at the push, xact.c at the end of the transaction.
 */
#ifndef QLOG_XACT_DEDUP_H
#define QLOG_XACT_DEDUP_H

#include "pg/xact/stage.h"

#include "core/commit/plan.h"

/*
 * Has a committed transaction, or this one, pushed this dedup id to the partition within the
 * window? If so, that message's id is returned in `id`, and a committed message is made durable
 * first. If not, the caller goes on to qlog_stage_dedup. Takes the state lock.
 */
extern bool qlog_dedup_known(const QlogTarget *target, const uint8 *hash, uint8 id[QC_ID_SIZE]);

/* Refuse a duplicate with 23505. */
extern _Noreturn void qlog_dedup_refuse(const QcMessage *message);

/*
 * Claim every staged dedup id, so that no other transaction can commit it. Called at PRE_COMMIT,
 * before the plan is built. While another committing transaction has one of the ids, wait
 * interruptibly, holding no claim. A push that has become a duplicate is dropped, or raises 23505
 * in queue_transaction. Raises 53400 if qlog.dedup_memory is full.
 */
extern void qlog_dedup_claim(void);

/*
 * Hand the plan the unattached claims of the operations numbered below `upto`. A transaction with
 * several entries calls qlog_dedup_sequenced after logging each one.
 */
extern void qlog_dedup_attach(QcPlan *plan, uint32 upto);
extern void qlog_dedup_sequenced(void);

/*
 * Finish with the claims and wake their waiters. If `sequenced` is set, all claims went to an
 * entry that is now settled. Otherwise the claims that no entry has taken are given back. Never
 * raises.
 */
extern void qlog_dedup_end(bool sequenced);

#endif							/* QLOG_XACT_DEDUP_H */
