/*
 * dumps.c
 *		The list of the dumps that keep files (dumps.h).
 */
#include "pg/files/dumps.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"

#include "pg/base/compat.h"
#include "pg/base/stop.h"
#include "pg/base/times.h"
#include "pg/files/backup.h"
#include "pg/files/disk.h"
#include "pg/files/io.h"
#include "pg/shared/dump_cut.h"

#include "core/checkpoint/snapshot.h"
#include "core/dir/dir.h"

#define LONGEST_US		(24 * USECS_PER_HOUR)
#define NEAR_DIVISOR	10		/* of the disk's capacity: with less room, a refusal of pushes is
								 * near */
#define NOT_KNOWN		PG_UINT64_MAX	/* a mark or a cut, for which all files are kept */

/* The dump that a backend has announced last. */
typedef struct Dump
{
	QlogGap		gap;			/* QLOG_GAP_NONE while it keeps files */
	int			pid;
	LocalTransactionId transaction;
	Oid			role;
	QlogDumpRange range;
	int64		began;			/* monotonic */
	int64		room;			/* on the disk, when the first of overlapping dumps began */
} Dump;

/* The piece of shared memory. */
typedef struct Dumps
{
	LWLock		lock;
	Dump		of_backend[FLEXIBLE_ARRAY_MEMBER];
} Dumps;

/* The part that the current transaction has in a dump. */
typedef struct Part
{
	Dump	   *dump;			/* or NULL */
	LocalTransactionId transaction; /* of that dump, since another backend may use its place again */
	QlogGap		gap;			/* why there is no dump */
	bool		leads;
	bool		awaits_cut;
} Part;

static Dumps *dumps;
static Part part = {.gap = QLOG_GAP_UNANNOUNCED};

Size
qlog_dumps_size(void)
{
	return offsetof(Dumps, of_backend) + MaxBackends * sizeof(Dump);
}

void
qlog_dumps_init(void *block, bool fresh)
{
	dumps = block;
	if (!fresh)
		return;
	LWLockInitialize(&dumps->lock, qlog_new_tranche("QlogDumps"));
	for (int i = 0; i < MaxBackends; i++)
		dumps->of_backend[i] = (Dump) {.gap = QLOG_GAP_UNANNOUNCED};
}

/* Return the next dump that keeps files, or the first one after NULL. The caller holds the lock. */
static Dump *
dumps_next(Dump *after)
{
	for (Dump *dump = after == NULL ? dumps->of_backend : after + 1; dump < dumps->of_backend + MaxBackends; dump++)
	{
		if (dump->gap == QLOG_GAP_NONE)
			return dump;
	}
	return NULL;
}

/* Return the bytes that the fullest disk takes before pushes are refused, and set its whole capacity. */
static int64
dumps_measure_room(int64 *capacity)
{
	int64		used;

	*capacity = 0;
	return qlog_disk_fullest(&used, capacity) ? *capacity - used : 0;
}

/* ---- the dump of the current transaction ---- */

/* Stop keeping the files of this transaction's dump, for this reason. Never raises. */
static void
dump_give_up(QlogGap gap)
{
	LWLockAcquire(&dumps->lock, LW_EXCLUSIVE);
	if (part.dump->transaction == part.transaction && part.dump->gap == QLOG_GAP_NONE)
		part.dump->gap = gap;
	LWLockRelease(&dumps->lock);
}

/* End this transaction's part. If it has announced the dump, the files are released. Never raises. */
static void
dump_leave(QlogGap gap)
{
	if (part.awaits_cut)
		qlog_cut_end_wait();
	if (part.leads)
		dump_give_up(gap);
	part = (Part) {.gap = gap};
}

static void
dump_on_xact(XactEvent event, void *arg)
{
	(void) arg;
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	dump_leave(QLOG_GAP_RELEASED);
	part.gap = QLOG_GAP_UNANNOUNCED;
}

/* Enter this transaction in the list. From now on it keeps all files. */
static void
dump_enter(void)
{
	int64		capacity;
	Dump		own = {.pid = MyProcPid, .transaction = QLOG_MY_LXID, .role = GetUserId(), .began = qlog_monotonic()};

	own.range = (QlogDumpRange) {NOT_KNOWN, NOT_KNOWN};
	own.room = dumps_measure_room(&capacity);
	part = (Part) {.dump = &dumps->of_backend[QLOG_MY_BACKEND - 1], .transaction = own.transaction, .leads = true};
	LWLockAcquire(&dumps->lock, LW_EXCLUSIVE);
	for (Dump *other = dumps_next(NULL); other != NULL; other = dumps_next(other))
		own.room = Max(own.room, other->room);
	*part.dump = own;
	LWLockRelease(&dumps->lock);
}

/* Choose the newest snapshot of the checkpoint. It precedes the dump's own snapshot, so it has no commit that this misses. */
static QlogGap
dump_choose_mark(void)
{
	uint64_t	marks[QC_SNAPSHOT_LIST_MAX] = {0};
	uint64_t	low_water;
	uint32_t	n;
	QcError		err;

	if (qc_dir_read_low_water(qlog_io(), &low_water, &err) != QC_OK || qc_snapshot_list(qlog_io(), marks, &n, &err) != QC_OK)
		return QLOG_GAP_DAMAGE;
	if (marks[0] < low_water)
		return QLOG_GAP_NO_CHECKPOINT;
	LWLockAcquire(&dumps->lock, LW_EXCLUSIVE);
	part.dump->range.mark = marks[0];
	LWLockRelease(&dumps->lock);
	return QLOG_GAP_NONE;
}

void
qlog_dump_announce(QlogGap gap)
{
	static bool is_registered = false;

	Assert(!FirstSnapshotSet);
	if (!is_registered)
		RegisterXactCallback(dump_on_xact, NULL);
	is_registered = true;

	/* A transaction may repeat its SET TRANSACTION. */
	dump_leave(QLOG_GAP_RELEASED);
	if (gap == QLOG_GAP_NONE)
	{
		dump_enter();
		qlog_backup_await_changes();
		gap = dump_choose_mark();
	}
	if (gap != QLOG_GAP_NONE)
	{
		dump_leave(gap);
		return;
	}
	qlog_cut_begin_wait();
	part.awaits_cut = true;
}

void
qlog_dump_take_cut(void)
{
	uint64		cut;

	if (likely(!part.awaits_cut) || !FirstSnapshotSet)
		return;
	QLOG_STOP("dump-before-cut");
	cut = qlog_cut_of(GetTransactionSnapshot());
	qlog_cut_end_wait();
	part.awaits_cut = false;
	if (cut == 0)
	{
		dump_leave(QLOG_GAP_OVERTAKEN);
		return;
	}
	LWLockAcquire(&dumps->lock, LW_EXCLUSIVE);
	part.dump->range.cut = cut;
	LWLockRelease(&dumps->lock);
}

void
qlog_dump_join(const char *snapshot)
{
	/* The name begins with the two parts of the exporter's virtual transaction id, in hexadecimal. */
	char	   *rest;
	uint64		backend = QLOG_EXPORTING_BACKEND(strtoul(snapshot, &rest, 16));
	uint64		transaction = *rest == '-' ? strtoul(rest + 1, NULL, 16) : InvalidLocalTransactionId;
	Dump	   *leader;

	if (!part.leads && part.gap == QLOG_GAP_UNANNOUNCED)
		return;
	if (part.leads)
		dump_leave(QLOG_GAP_IMPORTED_SNAPSHOT);
	if (backend < 1 || backend > (uint64) MaxBackends)
		return;
	leader = &dumps->of_backend[backend - 1];
	LWLockAcquire(&dumps->lock, LW_SHARED);

	/* Another role must not be able to release the leader's files. */
	if (leader->transaction == transaction && leader->role == GetUserId())
		part = (Part) {.dump = leader, .transaction = leader->transaction};
	LWLockRelease(&dumps->lock);
}

bool
qlog_dump_leads(void)
{
	return part.leads;
}

QlogGap
qlog_dump_range(QlogDumpRange *range)
{
	Dump		dump;

	if (part.dump == NULL)
		return part.gap;
	LWLockAcquire(&dumps->lock, LW_SHARED);
	dump = *part.dump;
	LWLockRelease(&dumps->lock);
	*range = dump.range;
	if (dump.transaction != part.transaction)
		return QLOG_GAP_RELEASED;

	/* A transaction that has lowered its isolation level again has taken no cut. */
	return dump.gap == QLOG_GAP_NONE && dump.range.cut == NOT_KNOWN ? QLOG_GAP_UNANNOUNCED : dump.gap;
}

void
qlog_dump_release(void)
{
	if (part.dump == NULL)
		return;
	dump_give_up(QLOG_GAP_RELEASED);
	dump_leave(QLOG_GAP_RELEASED);
}

/* ---- all dumps ---- */

uint64
qlog_dumps_kept_seq(void)
{
	uint64		seq = 0;

	LWLockAcquire(&dumps->lock, LW_SHARED);
	for (Dump *dump = dumps_next(NULL); dump != NULL; dump = dumps_next(dump))
		seq = Max(seq, dump->range.cut);
	LWLockRelease(&dumps->lock);
	return seq;
}

bool
qlog_dumps_keep_snapshot(uint64_t mark)
{
	bool		is_kept = false;

	LWLockAcquire(&dumps->lock, LW_SHARED);
	for (Dump *dump = dumps_next(NULL); dump != NULL; dump = dumps_next(dump))
		is_kept |= dump->range.mark == mark || dump->range.mark == NOT_KNOWN;
	LWLockRelease(&dumps->lock);
	return is_kept;
}

bool
qlog_dumps_make_way(void)
{
	int64		capacity;
	int64		room = dumps_measure_room(&capacity);
	bool		is_refusing = qlog_disk_short();
	bool		is_urgent = is_refusing;
	int64		now = qlog_monotonic();

	LWLockAcquire(&dumps->lock, LW_EXCLUSIVE);
	for (Dump *dump = dumps_next(NULL); dump != NULL; dump = dumps_next(dump))
	{
		/*
		 * A disk that stays near its limit is no reason, so half of the room must have gone during
		 * the dump.
		 */
		bool		is_filling = room < dump->room / 2;

		is_urgent |= is_filling;
		if (is_refusing || (is_filling && room < capacity / NEAR_DIVISOR))
			dump->gap = QLOG_GAP_DISK_SPACE;
		else if (now - dump->began > LONGEST_US)
			dump->gap = QLOG_GAP_TIME_LIMIT;
	}
	LWLockRelease(&dumps->lock);
	return is_urgent;
}

int
qlog_dumps_oldest(int64 *age_us)
{
	Dump		oldest = {.began = qlog_monotonic()};

	LWLockAcquire(&dumps->lock, LW_SHARED);
	for (Dump *dump = dumps_next(NULL); dump != NULL; dump = dumps_next(dump))
	{
		if (dump->began <= oldest.began)
			oldest = *dump;
	}
	LWLockRelease(&dumps->lock);
	*age_us = qlog_monotonic() - oldest.began;
	return oldest.pid;
}
