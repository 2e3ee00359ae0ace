/*
 * verify.c
 *		Verifying logs inside the server. The contract is in verify.h.
 *
 * Files are read without a lock, up to the tail that the log had at the beginning. A message for
 * which no record was seen is then fetched as a reader would fetch it, because it may be newer, or
 * its file may have been replaced meanwhile.
 */
#include "pg/damage/verify.h"

#include "miscadmin.h"
#include "utils/memutils.h"

#include "pg/base/report.h"
#include "pg/base/stop.h"
#include "pg/log/flush.h"
#include "pg/damage/damage.h"
#include "pg/read/fetch.h"
#include "pg/files/logfiles.h"
#include "pg/files/open_files.h"
#include "pg/files/sleepers.h"
#include "pg/shared/snapshot.h"

#include "core/delivery/side_queue.h"
#include "core/delivery/purge.h"
#include "core/state/log.h"
#include "core/state/range.h"

#define GAPS_MAX		256		/* found in one hold of the lock */
#define PARTITIONS_MAX	64		/* looked at in one hold */
#define ITEMS_MAX		512		/* of a side queue, in one hold */

void
qlog_verify_begin(QlogVerify *verify, bool deep, const char *what)
{
	memset(verify, 0, sizeof(*verify));
	verify->deep = deep;
	verify->context = CurrentMemoryContext;
	verify->progress = qlog_verify_progress_begin(what);
}

void
qlog_verify_end(QlogVerify *verify)
{
	qlog_verify_progress_end(verify->progress);
	verify->progress = NULL;
}

/* ---- callbacks of the core, which must not raise ---- */

/* Make room for one more item in an array. If memory is short, set v->failed and return false. */
static bool
verify_grow_array(QlogVerify *v, void **array, uint32 n, uint32 *max, Size item)
{
	void	   *more;

	Assert(n <= *max);
	if (n < *max)
		return true;
	more = MemoryContextAllocExtended(v->context, (Size) (*max * 2 + 64) * item,
									  MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
	if (more == NULL)
	{
		v->failed = true;
		return false;
	}
	if (*array != NULL)
	{
		memcpy(more, *array, n * item);
		pfree(*array);
	}
	*array = more;
	*max = *max * 2 + 64;
	return true;
}

/* Keep a copy of the finding. Returns false if there is no memory for it. */
static bool
verify_note_finding(void *context, const QcFinding *finding)
{
	QlogVerify *v = context;

	if (!verify_grow_array(v, (void **) &v->findings, v->nfindings, &v->max_findings, sizeof(QcFinding)))
		return false;
	v->findings[v->nfindings++] = *finding;
	if (v->progress != NULL)
		v->progress->findings++;
	return true;
}

bool
qlog_verify_record(void *context, uint64_t partition, uint64_t first, uint32_t count)
{
	QlogVerify *v = context;
	QcInterval *more;
	size_t		cap = v->cover.cap * 2 + 4096;

	if (count == 0 || qc_intervals_add(&v->cover, partition, first, first + count))
		return true;
	more = MemoryContextAllocExtended(v->context, cap * sizeof(QcInterval),
									  MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
	if (more == NULL)
	{
		v->failed = true;
		return false;
	}
	if (v->cover.ranges != NULL)
	{
		memcpy(more, v->cover.ranges, v->cover.n * sizeof(QcInterval));
		pfree(v->cover.ranges);
	}
	v->cover.ranges = more;
	v->cover.cap = cap;
	return qc_intervals_add(&v->cover, partition, first, first + count);
}

static bool
verify_partition_belongs(void *context, uint64_t partition)
{
	return qlog_damage_belongs(((const QlogVerify *) context)->log, partition);
}

/*
 * Count the bytes, and stop the check if CHECK_FOR_INTERRUPTS() is certain to raise an error. Other
 * interrupts wait for the end of the file, because a stopped check cannot be resumed.
 */
static bool
verify_note_progress(void *context, uint64_t bytes)
{
	QlogVerify *v = context;

	if (v->progress != NULL)
		v->progress->bytes_done += bytes;
	return !(INTERRUPTS_PENDING_CONDITION() && INTERRUPTS_CAN_BE_PROCESSED() &&
			 (QueryCancelPending || ProcDiePending));
}

/* ---- files of a log ---- */

/* Ids of the files of a log up to the active one, palloc'ed. */
static uint64 *
verify_list_files(uint64 log, uint64 active, uint32 *n)
{
	uint64	   *ids = qlog_log_files(log, n);

	while (*n > 0 && ids[*n - 1] > active)
		(*n)--;
	return ids;
}

/*
 * Note where the log ends now, and write out the ring so that the files reach that far. Returns
 * false if there is no such log. Takes the state lock, shared.
 */
static bool
verify_find_tail(QlogVerify *v, uint64 log_id)
{
	const QcLog *log;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, log_id);
	v->log = log_id;
	v->file = log == NULL ? 0 : log->file;
	v->tail = log == NULL ? 0 : log->tail;
	v->seq = qlog_state->seq;
	qlog_unlock_state();
	if (v->file != 0)
		qlog_write(v->seq);
	return v->file != 0;
}

void
qlog_verify_count(QlogVerify *v, uint64 log)
{
	uint64	   *ids;
	uint32		n;

	if (v->progress == NULL || !verify_find_tail(v, log))
		return;
	v->progress->findings = v->nfindings;
	ids = verify_list_files(log, v->file, &n);
	for (uint32 i = 0; i < n; i++)
	{
		uint64_t	size;
		QcError		err;

		if (qc_files_size(qlog_files(), log, ids[i], false, &size, &err) == QC_OK)
			v->progress->bytes_total += size;
		v->progress->files_total++;
	}
}

/* Is the file still the one that the log appends to? */
static bool
verify_file_is_active(uint64 log_id, uint64 file)
{
	const QcLog *log;
	bool		active;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, log_id);
	active = log != NULL && log->file == file;
	qlog_unlock_state();
	return active;
}

/*
 * Verify one file, adding to v->findings and v->cover. A finding that rests only on the .qidx is
 * dropped unless messages are really missing. Raises on I/O errors. No lock may be held.
 */
static void
verify_log_file(QlogVerify *v, uint64 file)
{
	QcVerify	verify = {.files = qlog_files(), .log = v->log, .file = file,
		.end = file == v->file ? v->tail : 0, .deep = v->deep, .context = v,
		.finding = verify_note_finding, .record = qlog_verify_record, .belongs = verify_partition_belongs,
		.progress = verify_note_progress};
	uint32		before = v->nfindings;
	QcError		err;
	QcStatus	status;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	Assert(file <= v->file);
	if (v->progress != NULL)
	{
		v->progress->log = v->log;
		v->progress->file = file;
	}
	qc_error_clear(&err);
	QLOG_STOP("verify-before-file");
	status = qc_verify_file(&verify, &err);

	/*
	 * The file may have been cut or replaced meanwhile, so damage counts only if it is seen again.
	 */
	if (status == QC_SHORT || (status == QC_OK && v->nfindings > before))
	{
		v->nfindings = before;
		if (!verify_file_is_active(v->log, file))
			verify.end = 0;
		status = qc_verify_file(&verify, &err);
	}
	while (v->nfindings > before && v->findings[v->nfindings - 1].by_index &&
		   !qlog_verify_ends_early(&v->findings[v->nfindings - 1]))
		v->nfindings--;
	CHECK_FOR_INTERRUPTS();
	if (v->failed)
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));

	/*
	 * A file may have been deleted since the listing. If it was needed, its messages will be
	 * reported as missing.
	 */
	if (status != QC_OK && status != QC_MISSING)
		qlog_report(ERROR, &err, "could not verify a log file");
	if (v->progress != NULL)
		v->progress->files_done++;
}

/* Return the first seq of a file according to its header, or 0 if that is unknown. */
static uint64
verify_first_seq(uint64 log, uint64 file)
{
	uint8		bytes[QC_FILE_HEADER_SIZE];
	QcFileHeader header;

	if (qc_files_read(qlog_files(), log, file, 0, bytes, sizeof(bytes), NULL) != QC_OK ||
		qc_file_header_decode(bytes, sizeof(bytes), &header, NULL) != QC_OK ||
		header.first_seq == QC_FIRST_SEQ_AHEAD)
		return 0;
	return header.first_seq;
}

/*
 * The files of the system log are numbered without gaps, and one is deleted only if no start needs
 * its entries. So a gap is damage if an entry above the low-water mark may have been in it.
 */
bool
qlog_verify_gap(uint64 log, const uint64 *files, uint32 n, uint32 *at, QcFinding *finding)
{
	uint64		low_water = log == 0 && *at < n ? qlog_low_water() : 0;

	for (; log == 0 && *at + 1 < n; (*at)++)
	{
		uint64		next = files[*at + 1];
		uint64		seq = next == files[*at] + 1 ? 0 : verify_first_seq(log, next);

		if (seq <= low_water + 1)
			continue;
		memset(finding, 0, sizeof(*finding));
		finding->file = next - 1;
		finding->next_seq = seq;
		strlcpy(finding->text, "file is missing", sizeof(finding->text));
		(*at)++;
		return true;
	}
	return false;
}

static void
verify_note_missing_files(QlogVerify *v, const uint64 *files, uint32 n)
{
	QcFinding	finding;
	uint32		at = 0;

	while (qlog_verify_gap(v->log, files, n, &at, &finding))
		if (!verify_note_finding(v, &finding))
			ereport(ERROR,
					(errcode(ERRCODE_OUT_OF_MEMORY),
					 errmsg("out of memory")));
}

void
qlog_verify_log(QlogVerify *v, uint64 log)
{
	uint64	   *ids;
	uint32		n;

	v->nfindings = v->nmissing = 0;
	v->cover.n = 0;
	if (!verify_find_tail(v, log))
		return;

	/* A file that this session has open would seem intact after somebody has removed it. */
	qlog_files_forget(log, 0);
	ids = verify_list_files(log, v->file, &n);
	for (uint32 i = 0; i < n; i++)
		verify_log_file(v, ids[i]);
	verify_note_missing_files(v, ids, n);
	qc_intervals_sort(&v->cover);
}

/* ---- messages of a queue ---- */

/*
 * A walk over a queue's partitions that collects the gaps: messages for which no record was seen.
 */
typedef struct Walk
{
	QlogVerify *v;
	uint64		queue;
	uint64		partition;		/* the last one begun, 0 = none */
	bool		inside;			/* it is not finished: */
	uint64		position;		/* where to go on in it */
	uint32		budget;			/* positions or items left in this hold */
	uint32		n;
	QlogMissing gaps[GAPS_MAX];
} Walk;

static void
verify_note_gap(Walk *w, const QcPartition *partition, uint64 first, uint64 end)
{
	Assert(w->n < GAPS_MAX);
	w->gaps[w->n++] = (QlogMissing) {partition->id, first, end};
}

/*
 * Collect the gaps among the settled messages of a partition, from w->position on. Returns false
 * if the walk must continue here in the next hold. The caller holds the state lock.
 */
static bool
verify_walk_partition(Walk *w, QcPartition *partition)
{
	uint64		p = Max(w->position, qc_partition_start(qlog_state, partition));

	qc_assert_locked(qlog_state);
	while (p < partition->stable && w->n < GAPS_MAX && w->budget > 0)
	{
		uint64		end;
		uint64_t	to;
		uint64		gap;

		w->budget--;
		p = qc_skip_aborted(qlog_state, partition, p);
		end = Min(qc_range_next(qlog_state, partition, p), partition->stable);
		if (p >= end)
			break;
		gap = qc_intervals_gap(&w->v->cover, partition->id, p, end, &to);
		if (gap < end)
			verify_note_gap(w, partition, gap, to);
		p = gap < end ? to : end;
	}
	w->position = p;
	return p >= partition->stable || (w->n < GAPS_MAX && w->budget > 0);
}

/* Like verify_walk_partition(), for the delayed messages of a side queue. */
static bool
verify_walk_side(Walk *w, QcPartition *side)
{
	QcSideItem *item = qc_side_seek(qlog_state, side, w->position, 0);

	qc_assert_locked(qlog_state);
	while (item != NULL && w->n < GAPS_MAX && w->budget > 0)
	{
		uint64_t	to;

		w->budget--;
		w->position = item->position + 1;
		if (item->state == QC_SIDE_ITEM_LIVE &&
			qc_intervals_gap(&w->v->cover, side->id, item->position, item->position + 1, &to) == item->position)
			verify_note_gap(w, side, item->position, item->position + 1);
		item = QC_AT(qlog_state, QcSideItem, item->of_side.next);
	}
	return item == NULL;
}

/* Collect the next gaps in one shared hold of the state lock. Returns false after the last step. */
static bool
verify_walk_step(Walk *w)
{
	QcError		err;
	QcPartition *partition = NULL;

	w->n = 0;
	w->budget = ITEMS_MAX;
	qlog_lock_state_shared();
	for (int i = 0; i < PARTITIONS_MAX; i++)
	{
		QcStatus	status = qc_rouse_after(qlog_state, w->queue, w->partition - w->inside, &partition, &err);

		if (!w->v->forgiving)
			qlog_rouse_check(status, &err);
		if (partition == NULL)
			break;
		if (partition->id != w->partition)
			w->position = 0;
		w->partition = partition->id;
		w->inside = !(partition->side != QC_SIDE_DELAY ? verify_walk_partition(w, partition) : verify_walk_side(w, partition));
		if (w->inside)
			break;
	}
	qlog_unlock_state();
	return partition != NULL;
}

/* The result of trying to fetch a message. */
typedef enum Probe
{
	PROBE_MISSING,
	PROBE_THERE,
	PROBE_GONE,					/* it need not be there any more */
	PROBE_NEW					/* it lies after the verified part of the log */
} Probe;

/*
 * Try to fetch the message at position p of a partition. Takes the state lock, shared, and reads
 * after releasing it. An error other than damage is raised, unless v is NULL or forgiving; then
 * the message counts as present. If v is NULL, no message counts as new.
 */
static Probe
verify_probe(QlogVerify *v, uint64 id, uint64 p)
{
	QcPartition *partition;
	QlogLocation loc;
	QcMessage	message;
	QcRef		hint = 0;
	int64		created_at;
	bool		needed;
	QcError		err;
	QcStatus	status;

	qlog_lock_state_shared();
	status = qc_rouse_id(qlog_state, id, &err);
	if (v != NULL && !v->forgiving)
		qlog_rouse_check(status, &err);
	partition = qc_resident_by_id(qlog_state, id);
	needed = partition != NULL &&
		(partition->side == QC_SIDE_DELAY ? qc_side_find(qlog_state, partition, p) != NULL :
		 p >= qc_partition_start(qlog_state, partition) && qc_skip_aborted(qlog_state, partition, p) == p);
	if (needed)
		qlog_locate(partition, p, 0, &hint, &loc);
	qlog_unlock_state();
	CHECK_FOR_INTERRUPTS();
	if (!needed)
		return status == QC_OK ? PROBE_GONE : PROBE_THERE;
	if (v != NULL && (loc.location.file > v->file ||
					  (loc.location.file == v->file && loc.location.position >= v->tail)))
		return PROBE_NEW;
	QLOG_STOP("verify-before-probe");
	status = qlog_fetch_try(&loc, &message, &created_at, &err);
	if (status == QC_NOTFOUND)
		return PROBE_GONE;
	if (status == QC_DAMAGED || status == QC_MISSING)
		return PROBE_MISSING;
	if (v != NULL && !v->forgiving && status != QC_OK)
		qlog_report(ERROR, &err, "could not read a message");
	return PROBE_THERE;
}

static void
verify_note_missing(QlogVerify *v, uint64 partition, uint64 first, uint64 end)
{
	Assert(first < end);
	if (!verify_grow_array(v, (void **) &v->missing, v->nmissing, &v->max_missing, sizeof(QlogMissing)))
		ereport(ERROR,
				(errcode(ERRCODE_OUT_OF_MEMORY),
				 errmsg("out of memory")));
	v->missing[v->nmissing++] = (QlogMissing) {partition, first, end};
}

/* Probe a missing message once more, because its file may have been replaced meanwhile. */
static Probe
verify_probe_twice(QlogVerify *v, uint64 partition, uint64 p)
{
	Probe		seen = verify_probe(v, partition, p);

	return seen == PROBE_MISSING ? verify_probe(v, partition, p) : seen;
}

/*
 * Return the end of the run of missing messages that begins at p. No record of the gap was seen,
 * so if its last message is missing, all are. Otherwise the later ones are in newer files, and a
 * binary search finds the boundary.
 */
static uint64
verify_missing_end(QlogVerify *v, const QlogMissing *gap, uint64 p)
{
	uint64		high = gap->end - 1;

	Assert(gap->first <= p && p < gap->end);
	if (verify_probe(v, gap->partition, high) == PROBE_MISSING)
		return gap->end;
	while (high - p > 1)
	{
		uint64		middle = p + (high - p) / 2;

		if (verify_probe(v, gap->partition, middle) == PROBE_MISSING)
			p = middle;
		else
			high = middle;
	}
	return high;
}

/*
 * Add the runs of a gap that are really missing to v->missing. Stops at the first message that is
 * newer than the verification. No lock may be held.
 */
static void
verify_probe_gap(QlogVerify *v, const QlogMissing *gap)
{
	uint64		p = gap->first;

	Assert(!LWLockHeldByMe(&qlog_shared->state_lock));
	while (p < gap->end)
	{
		Probe		seen = verify_probe_twice(v, gap->partition, p);
		uint64		end = seen == PROBE_MISSING ? verify_missing_end(v, gap, p) : p + 1;

		if (seen == PROBE_NEW)
			return;
		if (seen == PROBE_MISSING)
			verify_note_missing(v, gap->partition, p, end);
		p = end;
	}
}

void
qlog_verify_queue(QlogVerify *v, uint64 queue)
{
	Walk	   *w = palloc0(sizeof(Walk));
	bool		more = true;

	v->nmissing = 0;
	w->v = v;
	w->queue = queue;
	while (more)
	{
		more = verify_walk_step(w);
		for (uint32 i = 0; i < w->n; i++)
			verify_probe_gap(v, &w->gaps[i]);
		CHECK_FOR_INTERRUPTS();
	}
	pfree(w);
}

uint16
qlog_verify_partition(uint64 id, char *name)
{
	static const char *const sides[] = {"", "(dead letters)", "(delayed messages)"};
	const QcPartition *partition;
	uint16		len = 0;
	uint32		gate = pg_atomic_read_u32(&qlog_shared->gate);

	qlog_lock_state_shared();

	/* After a refused start, the store need not match the state. A sleeper then has no name. */
	if (gate == QLOG_GATE_READY || gate == QLOG_GATE_FOLLOWING)
		(void) qc_rouse_id(qlog_state, id, NULL);
	partition = qc_resident_by_id(qlog_state, id);
	if (partition != NULL && partition->side != QC_SIDE_NONE)
	{
		len = (uint16) strlen(sides[partition->side]);
		memcpy(name, sides[partition->side], len);
	}
	else if (partition != NULL && partition->name != 0)
	{
		len = partition->name_len;
		memcpy(name, qc_name_at(qlog_state, partition->name), len);
	}
	qlog_unlock_state();
	return len;
}

/* The message records that a .qidx lists for a damaged place. */
typedef struct LostRecords
{
	QlogLost   *lost;
	uint32		n;
	uint32		max;
} LostRecords;

/* A QcLostVisitor that collects records. It must not raise, so it skips one if memory is short. */
static void
verify_note_lost(void *context, uint64_t partition, uint64_t first, uint32_t count)
{
	LostRecords *records = context;

	if (records->n == records->max)
	{
		uint32		max = records->max * 2 + 64;
		QlogLost   *more = palloc_extended(max * sizeof(QlogLost), MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);

		if (more == NULL)
			return;
		if (records->lost != NULL)
		{
			memcpy(more, records->lost, records->n * sizeof(QlogLost));
			pfree(records->lost);
		}
		records->lost = more;
		records->max = max;
	}
	records->lost[records->n++] = (QlogLost) {partition, first, count};
}

bool
qlog_verify_ends_early(const QcFinding *finding)
{
	LostRecords records = {0};
	bool		missing = false;
	QcError		err;

	if (finding->log == 0)
		return true;
	qc_error_clear(&err);
	if (qc_verify_lost(qlog_files(), finding->log, finding->file, finding->position, finding->bytes,
					   verify_note_lost, &records, &err) != QC_OK)
		return false;
	for (uint32 i = 0; i < records.n && !missing; i++)
		missing = verify_probe_twice(NULL, records.lost[i].partition, records.lost[i].first) == PROBE_MISSING;
	if (records.lost != NULL)
		pfree(records.lost);
	return missing;
}
