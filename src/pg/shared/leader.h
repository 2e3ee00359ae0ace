/*
 * leader.h
 *		Group commit: choosing a leader, and the leader's work for its followers.
 *
 * A process that needs an entry durable becomes the leader if there is none. It writes and syncs
 * all filled entries (pg/log/flush.c, the caller). Other processes list themselves as followers
 * and sleep. Afterwards the leader settles the entries of the followers that are now durable, and
 * wakes these followers. Of the rest it wakes only one, which leads next unless a newcomer is
 * faster.
 *
 * Work that commits through the WAL has a leader and followers of its own.
 *
 * In each group at most one process leads. While any process is listed, another one leads or is
 * awake and about to lead.
 */
#ifndef QLOG_SHARED_LEADER_H
#define QLOG_SHARED_LEADER_H

#include "pg/shared/shmem.h"

#include "access/xlogdefs.h"

typedef enum QlogFlushRole
{
	QLOG_FLUSH_LEADS,			/* qlog_leader_end must follow */
	QLOG_FLUSH_DURABLE,			/* the entry is durable; it has not been settled */
	QLOG_FLUSH_SETTLED			/* ... and its leader has settled it */
} QlogFlushRole;

/* The work of one leader, for the statistics. */
typedef struct QlogFlushWork
{
	uint64		entries;
	uint32		syncs;
	int64		us;				/* in syncs */
} QlogFlushWork;

/*
 * Become the leader, or sleep until entry seq is durable. Unless `unsettled` is 0, the leader then
 * settles that entry as committed. The state lock must not be held. Not interruptible, and never
 * raises. A caller that becomes the leader must not raise before qlog_leader_end.
 */
extern QlogFlushRole qlog_leader_join(uint64 seq, QcRef unsettled);

/* How many other processes were committing as the last leader finished? Leader only. */
extern uint32 qlog_leader_others(void);

/*
 * Before writing, let the leader wait briefly for the members of the last group to bring new
 * entries. It waits only while entries keep arriving, and only if syncs are slow enough for this
 * to pay. Without it, clients split into two groups that take turns, each waiting for the other's
 * sync.
 */
extern void qlog_leader_gather(void);

/*
 * Called by the leader after it has published the durable seq. Give up the lead, settle the
 * leader's own entry (unless `unsettled` is 0) and the durable ones of its followers, and wake
 * those followers. Takes the state lock in short holds; never raises.
 */
extern void qlog_leader_end(QcRef unsettled, const QlogFlushWork *work);

/*
 * XLogFlush, by one leader for all. PostgreSQL wakes all who wait after each flush, although about
 * half of them must wait for the next one. Here a follower is woken once. The state lock must not
 * be held. Not interruptible, and never raises.
 */
extern void qlog_leader_flush_wal(XLogRecPtr lsn);

/* Size and attach the lists in shared memory. If `fresh` is set, initialize them. */
extern Size qlog_leader_size(void);
extern void qlog_leader_init(void *block, bool fresh);

#endif							/* QLOG_SHARED_LEADER_H */
