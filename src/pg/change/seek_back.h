/*
 * seek_back.h
 *		Refusing a seek back that would remove a job, or deliver a dead letter's message again (doc/internals/protocol.md, C30).
 *
 * The check runs at PRE_COMMIT, because the transaction may remove the dead letters after its seek. It also refuses a seek
 * beside the open purge of another transaction, and makes later purges wait for the end of this one.
 */
#ifndef QLOG_CHANGE_SEEK_BACK_H
#define QLOG_CHANGE_SEEK_BACK_H

#include "pg/xact/stage.h"

/* Note the seek that was staged last, with its QC_START_* target. A forced one is not checked. */
extern void qlog_seek_back_note(QlogName queue, QlogName group, uint8 start, int64 start_at, bool is_forced);

/* At PRE_COMMIT, check the noted seeks, and raise 55000. Takes the state lock in short holds, and reads messages. */
extern void qlog_seek_back_check(void);

/* Forget them at the end of the transaction. */
extern void qlog_seek_back_reset(void);

#endif							/* QLOG_CHANGE_SEEK_BACK_H */
