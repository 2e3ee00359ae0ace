/*
 * dedup_release.h
 *		Freeing the dedup id of a deleted message that is a copy, as after a redrive.
 *
 * Removing a message frees an id that names its position. A copy's id names the original, so it is
 * forgotten as by queue_cancel, but only once the delete has committed. No lock may be held.
 */
#ifndef QLOG_XACT_DEDUP_RELEASE_H
#define QLOG_XACT_DEDUP_RELEASE_H

#include "pg/xact/stage_finish.h"

/* At PRE_COMMIT, look up the id of a message that is removed. It counts in the partition `scope`. May raise. */
extern void qlog_dedup_release_prepare(uint64 scope, const QlogFinish *request);

/* Free these ids if the transaction has committed. Never raises. */
extern void qlog_dedup_release_end(bool committed);

#endif							/* QLOG_XACT_DEDUP_RELEASE_H */
