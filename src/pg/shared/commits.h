/*
 * commits.h
 *		Rings of the entries that were settled last, from which a statement learns what its snapshot does not see.
 *
 * A message does not name its transaction, but its record has the seq of its entry. One ring maps recent
 * seqs to transaction ids, in the order of settling. Another lists the entries that moved due messages. Neither
 * is stored, since no snapshot outlives the server. The state lock guards them, and pg/read/mvcc.h reads them.
 */
#ifndef QLOG_SHARED_COMMITS_H
#define QLOG_SHARED_COMMITS_H

#include "postgres.h"

#include "core/state/state.h"

#define QLOG_COMMITS 16384		/* slots of a ring */

/* An entry that has added messages, or a run of messages that an entry has rescheduled in their place. */
typedef struct QlogCommit
{
	uint64		seq;
	uint64		settled_at;		/* the newest seq at that moment */
	uint64		partition;		/* of the run */
	uint64		first;
	uint64		xid;			/* with its epoch; 0 if the messages have fallen due */
	uint16		count;			/* 0 for added messages */
	bool		moves;			/* some of the added ones may be copies of older messages */
	int			process;		/* the number of the one that has committed xid */
} QlogCommit;

/* A ring. Slot n is at n modulo its size. */
typedef struct QlogCommits
{
	uint64		count;			/* slots ever written */
	uint64		longest;		/* the greatest difference of settled_at and seq so far */
	QlogCommit	slots[QLOG_COMMITS];
} QlogCommits;

enum
{
	QLOG_COMMITS_JOINT,
	QLOG_COMMITS_DUE,
	QLOG_COMMITS_RINGS
};

extern QlogCommits *qlog_commits;	/* an array of these */

/*
 * For each of the MaxBackends process numbers, the xid of its newest slot that was overwritten, or 0. A process commits
 * one transaction after another, so a snapshot that sees these transactions sees those of all overwritten slots.
 */
extern uint64 *qlog_commits_lost;

extern Size qlog_commits_size(void);
extern void qlog_commits_init(void *block, bool fresh);

/* Note a committed entry, in the exclusive hold of the state lock that is about to settle it. */
extern void qlog_commits_note(const QcUnsettled *unsettled);

#endif							/* QLOG_SHARED_COMMITS_H */
