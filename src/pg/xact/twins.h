/*
 * twins.h
 *		Finding the twin that counts for a push, in the light of what its transaction has done.
 *
 * Usually that is the newest message with the dedup id. But a redrive claims no id, so its letter may come before
 * another unfinished message, and must not hide that once it is finished itself. Only a message that was
 * pushed after the letter is sought. An earlier one may be a job that has pushed its own next run, and counts no more.
 *
 * Unless a function says otherwise, the caller holds the state lock exclusively, which may be released meanwhile.
 */
#ifndef QLOG_XACT_TWINS_H
#define QLOG_XACT_TWINS_H

#include "pg/xact/stage.h"

#include "core/dedup/lookup.h"

/*
 * Is this lingering twin (core/dedup/lookup.h) as good as finished, although the state
 * does not show it? May read the message. No lock is held.
 */
typedef bool (*QlogIsSpent) (uint64 queue, const QcDedupCell *twin);

/* Does the twin count only while it is unfinished? */
extern bool qlog_dedup_lingers(const QlogDedup *dedup, const QcDedupTwin *twin);

/* Look up the newest twin. Returns true if no cell counts, even for other transactions. */
extern bool qlog_dedup_newest(const QlogDedup *dedup, QcDedupKey key, QcDedupTwin *twin);

/* Note a twin that does not count. Returns false if the list is full. It needs no lock. */
extern bool qlog_dedup_pass(QcDedupPassed *passed, const QcDedupTwin *twin);

/* *twin is the newest, and does not count for this push. Replace it by an older one that is unfinished and not passed. */
extern void qlog_dedup_older(const QlogDedup *dedup, QcDedupPassed *passed, QcDedupTwin *twin);

/* Look up the twin that a push replaces: the newest unfinished one that is not passed, or else the newest. */
extern void qlog_dedup_twin(const QlogDedup *dedup, const QcDedupPassed *passed, QcDedupTwin *twin);

/* May a twin be a letter that was redriven to one of several groups? Only its record tells that it means nothing to the others. */
extern bool qlog_dedup_may_be_routed(uint64 queue);

/* List the spent twins that hide an unfinished one from a push that replaces. Takes the state lock. */
extern void qlog_dedup_pass_spent(const QlogDedup *dedup, QlogIsSpent is_spent, QcDedupPassed *passed);

#endif							/* QLOG_XACT_TWINS_H */
