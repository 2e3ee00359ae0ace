/*
 * sim_cluster.h
 *		A cluster of servers that replicate their queues through a modelled WAL.
 *
 * Each node runs the real core on a simulated disk. The code of src/pg is modelled: the WAL with
 * its timelines, the commit log, redo, guards, PostgreSQL's checkpoints and restartpoints. A node
 * has no processes. Instead, commits, guards and checkpoints are split into steps that interleave.
 *
 * A node can die at any step of its disk or WAL. All its later steps then have no effect, until
 * node_crash has decided which of its unsynced bytes survive.
 *
 *	 sim_cluster_wal.c		the WAL, streaming and redo
 *	 sim_cluster_node.c		starts, crashes, checkpoints, folding and promotion
 *	 sim_cluster_log.c		how a primary logs an entry
 *	 sim_cluster_work.c		its transactions
 *	 sim_cluster_commit.c	their commits
 *	 sim_cluster_async.c	asynchronous pushes before synchronous ones
 *	 sim_cluster_guard.c	its guards and checkpoints
 *	 sim_cluster_lock.c		locks on messages, and the checks of pops that meet them
 *	 sim_cluster_reason.c	nacks, and the check of their reasons
 *	 sim_cluster_group.c	the pauses and limits of groups, and their check
 *	 sim_cluster_check.c	the oracle
 *	 sim_cluster_run.c		the events of the scenarios "cluster-sync" and "cluster-async"
 *	 sim_cluster_damage.c	damaged logs, which the WAL mends
 *
 * Reclaim and snapshots do not run here. sim_line.h covers servers that do not replicate.
 */
#ifndef SIM_CLUSTER_H
#define SIM_CLUSTER_H

#include "answered.h"
#include "sim_dedup.h"
#include "sim_store.h"
#include "sim_world.h"

#include "core/dedup/runs.h"
#include "core/delivery/pop.h"
#include "core/dir/stash_segments.h"
#include "core/recover/follow.h"

#define CLUSTER_NODES	5
#define CLUSTER_RECORDS 8192
#define CLUSTER_TXNS	2048
#define CLUSTER_QUEUES	8		/* ids stay below this */
#define CLUSTER_OPEN	3		/* transactions that commit at the same time */
#define CLUSTER_LOCKERS 3		/* transactions that hold locks at the same time */
#define CLUSTER_LOCKS	6		/* of each */
#define CLUSTER_SEGMENT 65536
#define CLUSTER_PARTITION(queue) (100 + (queue))
#define CLUSTER_SIDE(queue) (200 + (queue)) /* for dead letters */
#define CLUSTER_UNTIL_DONE(queue) ((queue) % 4 >= 2)	/* its dedup ids end with their messages */
#define CLUSTER_ORDERED(queue) ((queue) == 4 || (queue) == 6)
#define CLUSTER_LETTER	9		/* the index of a transaction's letter among its messages */

/* Kinds of PostgreSQL's own records, beside QcWalKind. */
#define WAL_COMMIT		1
#define WAL_CHECKPOINT	2
#define WAL_SWITCH		3		/* the first record of a timeline */

/* A WAL record. All nodes that have it share this object. */
typedef struct WalRecord
{
	uint32_t	kind;
	uint32_t	timeline;
	uint64_t	lsn;
	uint64_t	xid;			/* as PostgreSQL sees it */
	uint32_t	txn;			/* that commits with this record, or 0 */
	uint64_t	redo;			/* of a checkpoint */
	uint8_t    *body;
	uint32_t	len;
	QcWalEntry	decoded;
	uint64_t	digest;			/* of the state behind this entry, 0 until a node shows it */
} WalRecord;

/* A locked message. */
typedef struct ClusterLock
{
	uint64_t	queue;
	uint64_t	position;
} ClusterLock;

/* A session whose transaction may hold locks. That becomes a ClusterTxn only if it logs an entry. */
typedef struct ClusterLocker
{
	ClusterLock locks[CLUSTER_LOCKS];
	uint32_t	nlocks;
	QcRef		claims;
	uint32_t	saved;			/* the locks before its savepoint; 0 = it has none */
	QcRef		kept;			/* their claims */
	bool		committing;
} ClusterLocker;

/* A transaction, as its client remembers it. Numbers begin at 1. */
typedef struct ClusterTxn
{
	uint32_t	timeline;
	uint64_t	epoch;
	uint64_t	seq;
	uint64_t	xid;
	bool		travels;
	bool		told;			/* its synchronous commit has returned */
	bool		covered;		/* a later synchronous push to one of its local queues has returned */
	bool		promised;		/* a synchronous standby had it by then */
	uint8_t		pushes[CLUSTER_QUEUES]; /* messages for each queue */
	uint64_t	acks;			/* the queue of the message that it acknowledges, or 0 */
	uint64_t	position;		/* of that message */
	bool		rejects;		/* it does so with a dead letter */
	bool		copies;			/* that letter is logged outside any transaction (C14) */
	uint64_t	redrives;		/* the queue whose letter at that position it redrives, or 0 */
	uint32_t	dedup;			/* the dedup id of its first message in dedup_queue, or 0 */
	uint64_t	dedup_queue;
	uint64_t	dedup_position;
	uint64_t	numbers;		/* the queue whose counter it raises to its own number, or 0 */
	uint64_t	removes;		/* the queue in which it deletes that position for all groups, or 0 */
	bool		keeps_id;		/* that delete leaves the message's dedup id taken */
	uint64_t	defers;			/* the same if it lets the message wait for ever */
	ClusterLocker *locker;		/* holds that position, while it commits */
	uint64_t	nacks;			/* the queue in which it only nacks from that position on, or 0 */
	uint32_t	nacked;			/* the number of these messages */
	uint32_t	attempt;		/* in which they have failed */
	uint64_t	creates;		/* a queue, or 0 */
	uint64_t	drops;
	uint64_t	localizes;		/* a queue that gets the option "none", or 0 */
	uint64_t	defines;		/* a queue whose default group gets a definition, or 0 */
	bool		pauses;			/* that definition has a pause */
	int64_t		places;			/* and this concurrency_limit, unless it is 0 */
} ClusterTxn;

/* Everything that a node forgets in a crash. */
typedef struct NodeMemory
{
	bool		up;				/* PostgreSQL runs */
	bool		open;			/* qlog serves as a primary */
	QcState    *st;
	QcRing	   *ring;
	void	   *blocks[2];		/* that hold these two */
	QsStore    *store;
	QcRecover	start;
	uint64_t	node_id;

	/* redo and the follower */
	QcStashWriter stash;
	QcWitness	stashed;		/* the highest seq of the newest epoch in this redo */
	uint64_t	replayed;
	uint64_t	redo_xid;		/* the next xid at the end of redo */
	QcFollowPlace place;
	uint64_t	obsolete_segment;	/* earlier ones go once obsolete_seq is checkpointed */
	uint64_t	obsolete_seq;

	/* a primary */
	uint64_t	next_xid;
	uint64_t	visible_lsn;	/* of the newest commit record */
	uint64_t	visible_loose;	/* the newest queue-only entry that was settled without a sync */
	uint64_t	noted_seq[CLUSTER_QUEUES];	/* the newest asynchronous pushes of each queue */
	uint64_t	noted_lsn[CLUSTER_QUEUES];
	bool		asynchronous[CLUSTER_TXNS]; /* the transactions that have committed without a sync */
	uint64_t	carried_seq;	/* the last replicated entry in the WAL */
	uint64_t	guarded_seq;	/* the last entry that relies on a guard */
	uint64_t	barrier_seq;
	uint64_t	confirmed_seq;
	QcConfirm	confirm;		/* that the guard is about to log, if seq is not 0 */
	uint64_t	checkpoint_redo;	/* of PostgreSQL's running checkpoint, or 0 */
	uint64_t	checkpoint_waits;	/* for the confirm of this seq */
	uint32_t	committing[CLUSTER_OPEN];	/* transactions, or 0 */
	ClusterLocker lockers[CLUSTER_LOCKERS];
	QcRef		cordon;			/* the claims of a purge or a seek that waits for them */
	uint64_t	cordoned;		/* its queue, or 0 */
} NodeMemory;

/* A server. LSNs count records, so wal[lsn] is the record that ends at lsn. */
typedef struct Node
{
	struct Cluster *cluster;
	uint32_t	number;
	SimDisk    *disk;
	QcFiles		files;
	QcError		err;
	bool		standby;		/* it has a signal file */
	bool		doomed;			/* a crash is planned */
	bool		torn;			/* it will tear a write, so it must be a power failure */
	bool		diverged;		/* its directory was left out of a rewind */
	bool		cut_off;		/* it receives no WAL */
	bool		in_backup;
	bool		robbed;			/* it has lost files, so it may be refused */
	bool		from_backup;	/* it had a backup label, and qlog has not started since */
	bool		unpacked;		/* it is a base backup that was started without a signal file */
	QcWitness	had_logged;		/* the lines of the file qlog.witness */
	QcWitness	had_stashed;
	uint64_t	end;
	uint64_t	flushed;
	uint64_t	redo;			/* the next redo begins behind this */
	uint64_t	min_recovery;
	NodeMemory	m;
	WalRecord  *wal[CLUSTER_RECORDS];
} Node;

/* The servers, and the memory of their clients. */
typedef struct Cluster
{
	SimWorld   *w;
	bool		sync;			/* commits wait for one standby */
	bool		unjudged;		/* it does work that the oracle does not know */
	uint64_t	stash_segment;	/* bytes */
	uint32_t	nnodes;
	Node		nodes[CLUSTER_NODES];
	Node		backup;			/* never started; restores copy it */
	Node	   *leader;			/* the primary that the failover manager has chosen */
	const WalRecord *promised;	/* the last record that a commit has waited for, or NULL */
	uint32_t	ntimelines;
	uint32_t	nrecords;
	WalRecord	records[CLUSTER_RECORDS];
	uint32_t	ntxns;
	uint32_t	retained;		/* retention may have removed the local messages of so many */
	ClusterTxn	txns[CLUSTER_TXNS];
} Cluster;

/* sim_cluster_wal.c */
extern WalRecord *wal_insert(Node *node, uint32_t kind, const uint8_t *body, size_t len);
extern void wal_free_records(Cluster *cluster, uint32_t keep);
extern void wal_flush(Node *node, uint64_t lsn);
extern void wal_barrier(Node *node, uint64_t seq, bool flush);
extern void wal_checkpoint(Node *node, uint64_t redo);
extern uint64_t wal_common(const Node *a, const Node *b);
extern uint64_t wal_last_checkpoint(const Node *node, uint64_t lsn);
extern bool wal_stream(Node *to, const Node *from, uint64_t lsn);
extern void wal_redo(Node *node, uint64_t lsn);
extern void wal_restartpoint(Node *node);
extern QcRecoverHooks wal_hooks(Node *node);

/* sim_cluster_node.c */
extern bool node_alive(const Node *node);
extern bool node_ok(Node *node, QcStatus status, const char *what);
extern void node_trace(const Node *node, const char *event);
extern void node_crash(Node *node, bool power);
extern void node_set_disk(Node *node, SimDisk *disk);
extern void node_copy(Node *to, const Node *from);
extern void node_boot(Node *node);
extern void node_end_redo(Node *node);
extern void node_start(Node *node);
extern void node_read_init(Node *node, QcReadCache *cache);
extern bool node_find_twin(Node *node, uint64_t queue, uint32_t id, QcDedupTwin *twin);
extern bool node_flush(Node *node);
extern void node_witness_logs(Node *node, uint64_t seq);
extern void node_checkpoint(Node *node);
extern void node_end_diversion(Node *node);
extern QcStatus node_fold(Node *node, uint64_t budget);
extern bool node_take_over(Node *node);
extern void node_follow(Node *node, uint64_t budget);

/* sim_cluster_log.c; the node must be open */
extern QcStatus work_runs(Node *node, QcStatus (*step) (QcDedupFiles *, int64_t, QcError *));
extern bool work_log(Node *node, ClusterTxn *txn);
extern bool work_log_effect(Node *node, QcEffectKind kind, const void *fixed);

/* sim_cluster_work.c; the node must be open */
extern void work_set_up(Node *node);
extern QcQueue *work_any_queue(Node *node);
extern void work_pop(Node *node, QcQueue *queue, const ClusterLocker *own);
extern void work_commit_staged(Node *node);
extern void work_push_alone(Node *node);
extern void work_push_local(Node *node, bool joint, bool waits);
extern void work_push_to_log(Node *node);
extern void work_retain(Node *node);
extern bool work_push_again(Node *node);
extern bool work_push_and_die(Node *node);
extern void work_step(Node *node);
extern void work_quiesce(Node *node);

/* sim_cluster_commit.c */
extern void work_await(Node *node, ClusterTxn *txn);
extern void work_insert_commit(Node *node, ClusterTxn *txn);
extern void work_end(Node *node, ClusterTxn *txn, bool committed, bool waits);
extern void work_finish(Node *node, ClusterTxn *txn, bool surely);
extern void work_finish_slot(Node *node, uint64_t slot);
extern void work_finish_all(Node *node);
extern void work_end_all(Node *node);

/* sim_cluster_async.c: after an asynchronous commit, before a synchronous one, and when that has returned */
extern void async_note(Node *node, const ClusterTxn *txn);
extern void async_follow(Node *node, const ClusterTxn *txn);
extern void async_cover(Node *node, const ClusterTxn *txn);

/* sim_cluster_guard.c; the node must be open */
extern void work_log_decisions(Node *node);
extern void work_prolong_term(Node *node, bool flush);
extern void work_guard(Node *node);
extern bool work_vouch(Node *node, uint64_t mark);
extern void work_pg_checkpoint(Node *node);
extern void work_full_checkpoint(Node *node);

/* sim_cluster_lock.c */

/* Choose a locker that is not committing, and has no locks if `idle` is set. Returns NULL if there is none. */
extern ClusterLocker *lock_choose_locker(Node *node, bool idle);

/* Lock a message. Returns false if it is finished, or if the locker would have to wait. */
extern bool lock_take(Node *node, ClusterLocker *locker, uint64_t queue, uint64_t position);

/* Try to lock a few messages near the cursor, in whatever state, perhaps after a savepoint. */
extern void lock_take_some(Node *node, ClusterLocker *locker, uint64_t queue);
extern void lock_release(Node *node, ClusterLocker *locker, bool to_savepoint);

/*
 * Choose the run of a pop, in the transaction of `own` unless that is NULL. Returns false if there is none.
 * If offer->count is then not 0, the caller must log the offer and ask again.
 */
extern bool lock_choose(Node *node, QcPopRequest request, const ClusterLocker *own, QcRun *run, QcOffer *offer);

/* Compare the node's cursors and claims with its locks. */
extern void lock_check(Node *node);

/* Take the cordon down, and put one around the queue unless that is 0. */
extern void lock_cordon(Node *node, uint64_t queue);

/* sim_cluster_reason.c */

/* Can the lease be nacked at once, in a queue whose reasons the oracle checks? */
extern bool reason_may_nack(Node *node, const QcLease *lease);

/* Log a nack of the whole lease. It takes effect at once, so `txn` only tells the oracle about it. */
extern void reason_nack(Node *node, ClusterTxn *txn, const QcLease *lease);

/* Does the flight show the reason of its last committed nack, or none if it has failed in another way since? */
extern bool reason_is_right(Node *node, const bool *committed, uint64_t queue, const QcFlight *flight);

/* sim_cluster_group.c */

/* Stage a new definition for the default group of a queue, and note it in `txn`. */
extern void group_stage_definition(Node *node, ClusterTxn *txn, uint64_t queue);

/* Does a primary's WAL say that the queue's default group is paused? */
extern bool group_is_paused(const Node *node, uint64_t queue);

/* Compare the groups' definitions with those that have committed up to lsn. No entry may be undecided. */
extern void group_check(Node *node, uint64_t lsn);

/* sim_cluster_check.c */
extern void check_digest(Node *node, uint64_t lsn);
extern void check_primary(Node *node);
extern void check_follower(Node *node);

/* sim_cluster_run.c */
extern Cluster *sim_cluster_new(SimWorld *w, bool sync);
extern void sim_cluster_free(Cluster *cluster);
extern bool sim_cluster(SimWorld *w, bool sync);

/* sim_cluster_damage.c */
extern bool sim_cluster_damage(SimWorld *w);

#endif							/* SIM_CLUSTER_H */
