/*
 * paused_twins.h
 *		Replacing a message that holds the pause of its key for some consumer groups (doc/internals/protocol.md, C19).
 *
 * The message must stay for those groups. For the others it is deleted, as if there were no pause.
 */
#ifndef QLOG_CHANGE_PAUSED_TWINS_H
#define QLOG_CHANGE_PAUSED_TWINS_H

/* At PRE_COMMIT, lock such twins of the transaction's pushes, and stage their requests (finish.h). No lock may be held. */
extern void qlog_paused_twins_delete(void);

#endif							/* QLOG_CHANGE_PAUSED_TWINS_H */
