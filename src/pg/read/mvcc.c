/*
 * mvcc.c
 *		Reading the rings of recent commits for one snapshot (mvcc.h).
 */
#include "pg/read/mvcc.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/base/times.h"
#include "pg/files/dumps.h"
#include "pg/files/invalidation.h"
#include "pg/read/sight_errors.h"
#include "pg/shared/commits.h"
#include "pg/shared/gate.h"
#include "pg/shared/moments.h"
#include "pg/shared/shmem.h"

#include "core/format/frame.h"

#define SLICE	64				/* slots that one hold of the state lock copies */
#define WRAPPED_AGE (UINT64CONST(1) << 30)	/* of an xid; no snapshot gets so old */
#define JUST_SETTLED_MAX 256	/* slots that a verdict reads under the state lock */
#define BLOCK	64				/* positions that one Missed describes */

/* The end of what a snapshot can see. At the latest, that is when its first statement began to run. */
typedef struct Cut
{
	uint64		seq;			/* the newest entry */
	int64		at;				/* microseconds since the Unix epoch */
	uint64		removals;		/* log files that were removed or rewritten so far */
	bool		doubtful;		/* the true cut may be any earlier one */
} Cut;

/* What a snapshot does not see: an entry, or reschedules in a block of positions. The first two fields are the key. */
typedef struct Missed
{
	uint64		partition;		/* 0 for an entry */
	uint64		number;			/* of the block, or the entry's seq */
	uint64		value;			/* a bit for each position, or a QlogSight */
} Missed;

/* A snapshot, and what is known so far about the entries that it does not see. */
struct QlogMvcc
{
	Snapshot	snapshot;
	MemoryContext memory;
	Cut			cut;
	bool		begun;			/* it has read the rings before */
	bool		judges_places;	/* a pop uses it, and so asks for reschedules */
	bool		forgotten;		/* a ring has lost slots that it has not read */
	uint64		read[QLOG_COMMITS_RINGS];	/* slots so far */
	uint64		settled;		/* at that time, so were all entries up to this seq */
	uint64		doubt;			/* entries above this seq may have been committing at the cut */
	uint64		below_missed;	/* no entry up to this seq is in `missed` */
	HTAB	   *missed;			/* or NULL */
	QcUnseenWalk *walks;		/* of the pops of a transaction, or NULL */
};

static ExecutorStart_hook_type previous_hook;

/* These belong to the transaction with this local id. */
static LocalTransactionId current_lxid;
static Cut	current_cut;		/* seq is 0 if qlog was not in service */
static QlogMvcc *current;

/* Nobody has counted the removals at an earlier seq, so a lowered cut assumes that some have followed. */
static void
mvcc_lower_cut(Cut *cut, uint64 seq)
{
	if (seq >= cut->seq)
		return;
	cut->seq = seq;
	cut->removals = PG_UINT64_MAX;
}

/* This does not take the state lock, because transactions that use no queue run it too. */
static Cut
mvcc_cut_now(Snapshot snapshot)
{
	Cut			cut = {*(volatile uint64 *) &qlog_state->seq, qlog_now(), qlog_inval_count(), false};

	mvcc_lower_cut(&cut, qlog_moments_last_seq(snapshot, &cut.doubtful));
	return cut;
}

static void
mvcc_note_transaction(void)
{
	if (current_lxid == QLOG_MY_LXID)
		return;
	current_lxid = QLOG_MY_LXID;
	current = NULL;
	current_cut = (Cut) {0};
	if (FirstSnapshotSet && qlog_shared != NULL && qlog_gate_is_ready())
		current_cut = mvcc_cut_now(GetTransactionSnapshot());
}

static void
mvcc_start_executor(QueryDesc *query, int flags)
{
	if (IsolationUsesXactSnapshot())
	{
		qlog_dump_take_cut();
		mvcc_note_transaction();
		qlog_sight_check_query(query->plannedstmt);
	}
	(previous_hook != NULL ? previous_hook : standard_ExecutorStart) (query, flags);
}

void
qlog_mvcc_init(void)
{
	previous_hook = ExecutorStart_hook;
	ExecutorStart_hook = mvcc_start_executor;
}

static QlogMvcc *
mvcc_make(Snapshot snapshot, Cut cut)
{
	QlogMvcc   *made = palloc(sizeof(QlogMvcc));

	*made = (QlogMvcc)
	{
		.snapshot = snapshot, .memory = CurrentMemoryContext, .cut = cut, .doubt = cut.doubtful ? 0 : PG_UINT64_MAX,
		.below_missed = PG_UINT64_MAX
	};
	return made;
}

QlogMvcc *
qlog_mvcc_of_transaction(void)
{
	MemoryContext caller;
	Snapshot	copy;

	if (!IsolationUsesXactSnapshot())
		return NULL;
	mvcc_note_transaction();
	if (current != NULL)
		return current;

	/* PostgreSQL keeps the arrays of this snapshot until the transaction ends. */
	caller = MemoryContextSwitchTo(TopTransactionContext);
	copy = memcpy(palloc(sizeof(SnapshotData)), GetTransactionSnapshot(), sizeof(SnapshotData));
	current = mvcc_make(copy, current_cut.seq != 0 ? current_cut : mvcc_cut_now(copy));
	MemoryContextSwitchTo(caller);
	return current;
}

/* A standby learns of a commit before its follower has the entry, so there the seqs say nothing. */
QlogMvcc *
qlog_mvcc_begin(Snapshot snapshot)
{
	if (!IsMVCCSnapshot(snapshot) || snapshot->takenDuringRecovery)
		return NULL;
	qlog_enter_read();
	return IsolationUsesXactSnapshot() ? qlog_mvcc_of_transaction() : mvcc_make(snapshot, mvcc_cut_now(snapshot));
}

/* Return the entry with this key, which is 0 if it is new. */
static Missed *
mvcc_add_missed(QlogMvcc *snapshot, uint64 partition, uint64 number)
{
	HASHCTL		control = {.keysize = offsetof(Missed, value), .entrysize = sizeof(Missed), .hcxt = snapshot->memory};
	Missed	   *missed;
	bool		found;

	if (snapshot->missed == NULL)
		snapshot->missed = hash_create("qlog unseen commits", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	missed = hash_search(snapshot->missed, &(Missed) {.partition = partition, .number = number}, HASH_ENTER, &found);
	if (!found)
		missed->value = 0;
	return missed;
}

static uint64
mvcc_get_missed(const QlogMvcc *snapshot, uint64 partition, uint64 number)
{
	const Missed *missed = snapshot->missed == NULL ? NULL :
		hash_search(snapshot->missed, &(Missed) {.partition = partition, .number = number}, HASH_FIND, NULL);

	return missed == NULL ? 0 : missed->value;
}

/* A ring can keep a slot for so long that its xid has wrapped around, and seems to lie in the future. */
static bool
mvcc_sees_commit(const QlogMvcc *snapshot, uint64 xid)
{
	return !XidInMVCCSnapshot((TransactionId) xid, snapshot->snapshot) || U64FromFullTransactionId(ReadNextFullTransactionId()) - xid >= WRAPPED_AGE;
}

/* Does the snapshot see the transactions of all slots that the ring of joint entries has lost? */
static bool
mvcc_sees_lost_commits(const QlogMvcc *snapshot)
{
	for (int first = 0; first < MaxBackends; first += SLICE)
	{
		uint64		xids[SLICE];
		int			n = Min(SLICE, MaxBackends - first);

		qlog_lock_state_shared();
		memcpy(xids, &qlog_commits_lost[first], n * sizeof(uint64));
		qlog_unlock_state();
		for (int i = 0; i < n; i++)
		{
			if (xids[i] != 0 && !mvcc_sees_commit(snapshot, xids[i]))
				return false;
		}
	}
	return true;
}

/* Note a slot unless the snapshot sees its entry. Returns true if it does. */
static bool
mvcc_judge(QlogMvcc *snapshot, const QlogCommit *commit)
{
	bool		joint = commit->xid != 0;

	if (joint ? mvcc_sees_commit(snapshot, commit->xid) : commit->seq <= snapshot->cut.seq)
		return true;

	/* Whatever was logged after this commit has come after the snapshot too. */
	if (joint)
		mvcc_lower_cut(&snapshot->cut, commit->settled_at);
	for (uint64 position = commit->first; position < commit->first + commit->count && (snapshot == current || snapshot->judges_places); position++)
		mvcc_add_missed(snapshot, commit->partition, position / BLOCK)->value |= UINT64CONST(1) << position % BLOCK;

	/* Above the cut, an entry that is not listed is a plain push. */
	if (commit->count == 0 && (commit->moves || commit->seq <= snapshot->cut.seq))
	{
		mvcc_add_missed(snapshot, 0, commit->seq)->value = !joint ? QLOG_UNSEEN_DUE : commit->moves ? QLOG_UNSEEN_MOVE : QLOG_UNSEEN_PUSH;
		snapshot->below_missed = Min(snapshot->below_missed, commit->seq - 1);
	}
	return false;
}

/*
 * Read the slots of a ring that are new since the last call, from the newest down. The first call ends at the
 * slots that were written before some seen entry was logged: the snapshot sees all of those too.
 */
static void
mvcc_read_ring(QlogMvcc *snapshot, int number, uint64 at)
{
	const QlogCommits *ring = &qlog_commits[number];
	uint64		newest_seen = 0;

	for (uint32 slice = 4; at > snapshot->read[number]; slice = SLICE)
	{
		QlogCommit	commits[SLICE];
		uint32		n = 0;
		uint64		longest;

		qlog_lock_state_shared();
		for (; n < slice && at > snapshot->read[number] && ring->count - at < QLOG_COMMITS; n++)
			commits[n] = ring->slots[--at % QLOG_COMMITS];
		longest = ring->longest;
		qlog_unlock_state();

		/* Large transactions can fill the ring before any later entry is logged. */
		if (n == 0 && number == QLOG_COMMITS_JOINT && mvcc_sees_lost_commits(snapshot))
			return;
		if (n == 0)
		{
			snapshot->forgotten = true;

			/* The entries that were settled at the last reading have been judged. */
			if (number == QLOG_COMMITS_JOINT)
				snapshot->doubt = Min(snapshot->doubt, Max(snapshot->settled, snapshot->cut.seq - Min(snapshot->cut.seq, longest + 1)));
			return;
		}
		for (uint32 i = 0; i < n; i++)
		{
			if (mvcc_judge(snapshot, &commits[i]))
				newest_seen = Max(newest_seen, commits[i].seq);
		}
		if (!snapshot->begun && commits[n - 1].settled_at < newest_seen)
			return;
	}
}

/* The joint entries come first, because they may lower the cut. */
static void
mvcc_catch_up(QlogMvcc *snapshot)
{
	uint64		counts[QLOG_COMMITS_RINGS];
	uint64		settled;
	const QcUnsettled *oldest;

	qlog_lock_state_shared();
	for (int i = 0; i < QLOG_COMMITS_RINGS; i++)
		counts[i] = qlog_commits[i].count;
	oldest = QC_AT(qlog_state, QcUnsettled, qlog_state->unsettled.head);
	settled = oldest == NULL ? qlog_state->seq : oldest->seq - 1;
	qlog_unlock_state();
	for (int i = 0; i < QLOG_COMMITS_RINGS; i++)
	{
		mvcc_read_ring(snapshot, i, counts[i]);
		snapshot->read[i] = counts[i];
	}
	snapshot->begun = true;
	snapshot->settled = settled;
}

QlogSight
qlog_mvcc_sight(QlogMvcc *snapshot, uint64 seq)
{
	QlogSight	listed;

	if (seq > snapshot->settled || !snapshot->begun)
		mvcc_catch_up(snapshot);
	listed = (QlogSight) mvcc_get_missed(snapshot, 0, seq);
	if (listed != QLOG_SEEN)
		return listed;
	if (seq > snapshot->cut.seq)
		return snapshot->forgotten ? QLOG_UNSEEN_FORGOTTEN : QLOG_UNSEEN_PUSH;
	return seq > snapshot->doubt ? QLOG_MAYBE_SEEN : QLOG_SEEN;
}

void
qlog_mvcc_prepare_verdicts(QlogMvcc *snapshot)
{
	if (snapshot == current && snapshot->walks == NULL)
		snapshot->walks = MemoryContextAllocZero(snapshot->memory, QC_UNSEEN_WALKS * sizeof(QcUnseenWalk));
	snapshot->judges_places = true;
	mvcc_catch_up(snapshot);
}

/*
 * Return the lowest seq from `from` on among the joint entries that were settled since the rings were read, or PG_UINT64_MAX.
 * Their COMMIT had not returned when the pop began, so they count as unseen. So does everything if they are too many to look at.
 */
static uint64
mvcc_lowest_just_settled(const QlogMvcc *snapshot, uint64 from)
{
	const QlogCommits *ring = &qlog_commits[QLOG_COMMITS_JOINT];
	uint64		lowest = PG_UINT64_MAX;

	/* Each entry up to the cut may have been judged already. */
	if (snapshot->settled >= snapshot->cut.seq)
		return lowest;
	if (ring->count - snapshot->read[QLOG_COMMITS_JOINT] > JUST_SETTLED_MAX)
		return Max(from, snapshot->settled + 1);
	for (uint64 at = snapshot->read[QLOG_COMMITS_JOINT]; at < ring->count; at++)
	{
		uint64		seq = ring->slots[at % QLOG_COMMITS].seq;

		if (seq >= from)
			lowest = Min(lowest, seq);
	}
	return lowest;
}

uint64
qlog_mvcc_all_seen(const QlogMvcc *snapshot)
{
	uint64		below_just_settled = mvcc_lowest_just_settled(snapshot, 1) - 1;

	return Min(Min(snapshot->cut.seq, snapshot->doubt), Min(snapshot->below_missed, below_just_settled));
}

QcUnseenWalk *
qlog_mvcc_walks(const QlogMvcc *snapshot)
{
	return snapshot->settled >= snapshot->cut.seq ? snapshot->walks : NULL;
}

QcVerdict
qlog_mvcc_verdict(void *context, uint64_t seq)
{
	const QlogMvcc *snapshot = context;

	if (seq > snapshot->cut.seq || mvcc_get_missed(snapshot, 0, seq) != QLOG_SEEN || mvcc_lowest_just_settled(snapshot, seq) == seq)
		return QC_VERDICT_UNSEEN;
	return seq > snapshot->doubt ? QC_VERDICT_IN_DOUBT : QC_VERDICT_SEEN;
}

/* Has a slot that the snapshot has read rescheduled the message in this place? */
static bool
mvcc_has_missed_place(const QlogMvcc *snapshot, uint64 partition, uint64 position)
{
	return (mvcc_get_missed(snapshot, partition, position / BLOCK) & (UINT64CONST(1) << (position % BLOCK))) != 0;
}

QcVerdict
qlog_mvcc_verdict_of_place(void *context, uint64_t partition, uint64_t position)
{
	const QlogMvcc *snapshot = context;
	const QlogCommits *ring = &qlog_commits[QLOG_COMMITS_JOINT];

	if (mvcc_has_missed_place(snapshot, partition, position) || ring->count - snapshot->read[QLOG_COMMITS_JOINT] > JUST_SETTLED_MAX)
		return QC_VERDICT_UNSEEN;
	for (uint64 at = snapshot->read[QLOG_COMMITS_JOINT]; at < ring->count; at++)
	{
		const QlogCommit *commit = &ring->slots[at % QLOG_COMMITS];

		if (commit->partition == partition && position - commit->first < commit->count)
			return QC_VERDICT_UNSEEN;
	}
	return snapshot->forgotten ? QC_VERDICT_IN_DOUBT : QC_VERDICT_SEEN;
}

bool
qlog_mvcc_may_precede(const QlogMvcc *snapshot, const uint8 *id)
{
	return qlog_inval_count() != snapshot->cut.removals && qc_id_time(id) <= snapshot->cut.at;
}

bool
qlog_mvcc_misses_change(QlogMvcc *snapshot, uint64 partition, uint64 position)
{
	Assert(snapshot == current);
	mvcc_catch_up(snapshot);

	/* A slot that a ring has lost may have named any position. */
	return snapshot->forgotten || mvcc_has_missed_place(snapshot, partition, position);
}
