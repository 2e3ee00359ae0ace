/*
 * twin.h
 *		The earlier message with a push's dedup id: whether it still counts, and who may replace it.
 *
 * A committed twin is replaced at PRE_COMMIT, by finish_commit.c. No lock may be held.
 */
#ifndef QLOG_PUSH_TWIN_H
#define QLOG_PUSH_TWIN_H

#include "pg/group/copies.h"
#include "pg/xact/dedup.h"

/*
 * A QlogIsSpent: will no group get this message any more, once the transaction has committed? The
 * transaction may have answered, deleted or purged it, its time to live may be over, or it may be
 * for one group that has finished it, while no other group waits for another copy.
 * Beyond the window, the transaction's own job counts as spent too.
 */
extern bool qlog_twin_is_spent(uint64 queue, const QcDedupCell *twin);

/* Look up the twin that a push replaces. May read messages. Takes the state lock. */
extern void qlog_twin_of_replacer(const QlogDedup *dedup, QcDedupTwin *twin);

/* Return QlogFinish.addressee for that twin. May read it. Takes the state lock. */
extern uint32 qlog_twin_addressee(const QlogDedup *dedup, const QcDedupPassed *passed);

/* Delete the transaction's earlier push with this dedup id, if there is one. *dedup gets a free key. */
extern void qlog_twin_replace_own(QlogDedup *dedup, const QcMessage *message);

/*
 * If the transaction has deleted its last push with this dedup id, and that one replaced, make *dedup
 * replace in its stead and return true. Otherwise it would be the duplicate of a twin that is to go.
 */
extern bool qlog_twin_inherit(QlogDedup *dedup);

/* Copy the staged push with a dedup id that has this number. Returns true if it replaces, and is still to be logged. */
extern bool qlog_twin_get_replacer(uint32 number, QlogDedup *dedup);

/* The same, but true only if the transaction has deleted the push and made no later one with its dedup id. */
extern bool qlog_twin_get_deleted_replacer(uint32 number, QlogDedup *dedup);

/*
 * Find the twin that such a push would have replaced. Returns false if there is
 * none, if a consumer holds it, or if it is *copy, the one that was tried last. May raise 42501.
 */
extern bool qlog_twin_find_replaced(const QlogDedup *dedup, QlogCopy *copy);

/* Raise 42501 unless this staged push may replace the message with this id. */
extern void qlog_twin_check_replacer(const QlogDedup *dedup, const uint8 *id);

/* At PRE_COMMIT, delete the twins that the transaction also reschedules, or their copies would stand beside the new messages. */
extern void qlog_twin_delete_changed(void);

/* Look at a twin. Does it hold a pause for some group, which this transaction leaves alone? */
extern bool qlog_twin_stays_paused(uint64 queue, const QcDedupCell *twin, QlogCopy *copy);

#endif							/* QLOG_PUSH_TWIN_H */
