/*
 * standby_commits.h
 *		Transactions whose rows a standby shows while their queue work is still undecided there.
 *
 * The primary logs the decision on a joint entry some time after the commit record. A reader on the
 * standby waits for that decision, or has the follower settle the entry by the commit log
 * (doc/internals/protocol.md, F6). Call these functions without an LWLock.
 */
#ifndef QLOG_SHARED_STANDBY_COMMITS_H
#define QLOG_SHARED_STANDBY_COMMITS_H

#include "postgres.h"

/* Has redo replayed the end of this full xid, and was it a commit? A QcXidEnded. */
extern bool qlog_standby_xid_ended(void *context, uint64_t xid, bool *committed);

/* Does the active snapshot see the commit of a transaction that the follower has not settled? */
extern bool qlog_standby_lacks_commit(void);

#endif							/* QLOG_SHARED_STANDBY_COMMITS_H */
