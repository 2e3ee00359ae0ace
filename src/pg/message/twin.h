/*
 * twin.h
 *		The earlier message with a push's dedup id: whether it still counts, and who may replace it.
 *
 * A committed twin is replaced at PRE_COMMIT, by finish_commit.c. No lock may be held.
 */
#ifndef QLOG_MESSAGE_TWIN_H
#define QLOG_MESSAGE_TWIN_H

#include "pg/xact/dedup.h"

/*
 * A QlogIsSpent: will no group get this message any more, once the transaction has committed? The
 * transaction may have answered or deleted it, or its time to live may be over.
 */
extern bool qlog_twin_is_spent(uint64 queue, const QcDedupCell *twin);

/* Delete the transaction's earlier push with this dedup id, if there is one. *dedup gets a free key. */
extern void qlog_twin_replace_own(QlogDedup *dedup, const QcMessage *message);

/* Raise 42501 unless the push of `message` may replace the message with this id. */
extern void qlog_twin_check_replacer(const QlogDedup *dedup, const QcMessage *message, const uint8 *id);

#endif							/* QLOG_MESSAGE_TWIN_H */
