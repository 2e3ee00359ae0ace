/*
 * private_state.c
 *		Loading and replaying a private copy of the state (private_state.h).
 */
#include "pg/dump/private_state.h"

#include <sys/mman.h>

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/pg_tablespace.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/snapmgr.h"

#include "pg/base/settings.h"
#include "pg/base/times.h"
#include "pg/files/disk.h"
#include "pg/files/io.h"
#include "pg/log/flush.h"
#include "pg/shared/gate.h"
#include "pg/shared/shmem.h"
#include "pg/shared/state_block.h"

#include "core/checkpoint/rows.h"
#include "core/checkpoint/sleeper.h"
#include "core/checkpoint/snapshot.h"
#include "core/dir/host_memory.h"
#include "core/recover/recover.h"
#include "core/state/index.h"

#define MB				((uint64) 1024 * 1024)
#define STATE_BYTES		(32 * MB)	/* the first budget, which grows as the server's does */
#define SPARE_BYTES		(32 * MB)	/* of memory that the machine always keeps free */
#define ROWS_BYTES		(1 * MB)	/* the first size of the buffer for rows */
#define ROW_OVERHEAD	16		/* more than a batch adds to a row */
#define ROWS_AT_ONCE	4096	/* in a transaction of the store, which may need a page of memory
								 * for each */
#define SMALL_STORE		(16 * MB)	/* is written without a look at the disk */
#define MEASURE_US		10000

#ifndef MAP_NORESERVE
#define MAP_NORESERVE 0
#endif

static void
private_release(void *arg)
{
	QlogPrivateState *copy = arg;

	qlog_private_end_scan(copy);
	if (copy->store != NULL)
		qs_close(copy->store);
	if (copy->st != NULL)
		(void) munmap(copy->st, copy->size);
	copy->store = NULL;
	copy->st = NULL;
}

/*
 * May the work go on? It ends at a cancel, and once the copy is larger than the memory that is still free. So even
 * several dumps at a time leave room for the server's other processes.
 */
static QcStatus
private_check_resources(QlogPrivateState *copy, QcError *err)
{
	const QcMem *mem = copy->st == NULL ? NULL : &copy->st->mem;
	int64		now = qlog_monotonic();

	if (QueryCancelPending || ProcDiePending)
		return qc_error_set(err, QC_INTERRUPTED, "the replay was interrupted");
	if (mem == NULL || now < copy->measure_at)
		return QC_OK;
	if (qc_host_memory_free("") < SPARE_BYTES + (mem->next_page - mem->first_page))
		return qc_error_no_memory(err);
	copy->measure_at = now + MEASURE_US;
	return QC_OK;
}

/* ---- the temporary store ---- */

/* Create the store. Its file loses its name at once, so nothing is left of it after any end of this process. */
static QcStatus
private_open_store(QlogPrivateState *copy, QcError *err)
{
	char		parent[MAXPGPATH];
	char	   *path;
	QcStatus	status;

	TempTablespacePath(parent, DEFAULTTABLESPACE_OID);
	path = psprintf("%s/%s/pgsql_tmp%d.qlog", DataDir, parent, MyProcPid);

	/* The parent mostly exists, and a crash may have left the directory itself. */
	(void) MakePGDirectory(parent);
	PathNameDeleteTemporaryDir(path);
	if (MakePGDirectory(path) != 0)
		return qc_error_sys(err, errno, parent, "could not create a temporary directory");
	status = qs_open_temporary(path, (uint64) qlog_checkpoint_max_size * MB, &copy->store, err);
	PathNameDeleteTemporaryDir(path);
	return status;
}

/* Refuse to let the store grow once it has taken half of the disk's free space. That pushes are refused is no reason. */
static QcStatus
private_check_disk(QlogPrivateState *copy, QcError *err)
{
	uint64_t	size;
	uint64_t	limit;
	int64		free_bytes = -1;
	int64		reserve;
	bool		is_refusing;

	qs_size(copy->store, &size, &limit);
	if (size > SMALL_STORE)
		qlog_disk_figures(&free_bytes, &reserve, &is_refusing);
	if (free_bytes >= 0 && free_bytes < (int64) size)
		return qc_error_set(err, QC_NOSPACE, "there is no room for a temporary copy of the checkpoint");
	return QC_OK;
}

/* Write the buffered rows to the store, and empty the buffer. */
static QcStatus
private_write_rows(QlogPrivateState *copy, QcError *err)
{
	QcStatus	status = private_check_disk(copy, err);
	QcReader	rows;

	qc_reader_init(&rows, copy->rows.buf, copy->rows.len);
	while (status == QC_OK && rows.at < rows.end)
	{
		const uint8 *begin = rows.at;
		QsOp		op;

		for (int i = 0; i < ROWS_AT_ONCE && qs_batch_get(&rows, &op, NULL) == QC_OK; i++)
			continue;
		status = qs_apply(copy->store, begin, rows.at - begin, err);
		if (status == QC_OK)
			status = private_check_resources(copy, err);
	}
	qc_writer_init(&copy->rows, copy->rows.buf, copy->rows.cap);
	return status;
}

/* Make sure that the empty buffer for rows has at least this size. */
static QcStatus
private_size_buffer(QlogPrivateState *copy, size_t size, QcError *err)
{
	uint8	   *bytes;

	Assert(copy->rows.len == 0);
	if (size <= copy->rows.cap)
		return QC_OK;
	bytes = palloc_extended(size, MCXT_ALLOC_HUGE | MCXT_ALLOC_NO_OOM);
	if (bytes == NULL)
		return qc_error_no_memory(err);
	if (copy->rows.buf != NULL)
		pfree(copy->rows.buf);
	qc_writer_init(&copy->rows, bytes, size);
	return QC_OK;
}

static int
private_compare_ids(const void *a, const void *b)
{
	return (*(const uint64 *) a > *(const uint64 *) b) - (*(const uint64 *) a < *(const uint64 *) b);
}

static void
private_add_id(QlogIds *ids, uint64 id)
{
	if (ids->n == ids->cap)
	{
		ids->cap = Max(64, 2 * ids->cap);
		ids->ids = ids->ids == NULL ? palloc(ids->cap * sizeof(uint64)) : repalloc_huge(ids->ids, ids->cap * sizeof(uint64));
	}
	ids->ids[ids->n++] = id;
}

static bool
private_has_id(const QlogIds *ids, uint64 id)
{
	return ids->n > 0 && bsearch(&id, ids->ids, ids->n, sizeof(uint64), private_compare_ids) != NULL;
}

/* Does the copy need this row? The rows come in the order of their keys, so a queue precedes all that is its own. */
static bool
private_needs_row(QlogPrivateState *copy, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len)
{
	uint64		id = key_len >= 9 ? qc_row_id(key + 1) : 0;

	if (key[0] == QC_ROW_QUEUE && value_len >= 5 && qc_load_u32(value + 1) == MyDatabaseId)
		private_add_id(&copy->queues, id);
	if (key[0] == QC_ROW_PARTITION && key_len == 9 && value_len >= 9 && private_has_id(&copy->queues, qc_load_u64(value + 1)))
		private_add_id(&copy->partitions, id);
	switch (key[0])
	{
		case QC_ROW_QUEUE:
		case QC_ROW_GROUP:
		case QC_ROW_NAME:
			return private_has_id(&copy->queues, id);
		case QC_ROW_LEASE:
			return value_len >= 9 && private_has_id(&copy->queues, qc_load_u64(value + 1));
		case QC_ROW_PARTITION:
		case QC_ROW_CURSOR:
		case QC_ROW_SIDE_ITEM:
			return private_has_id(&copy->partitions, id);
		default:
			return true;
	}
}

/* A QcRowVisitor that copies a row of the checkpoint's snapshot to the store. */
static QcStatus
private_copy_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	QlogPrivateState *copy = context;
	size_t		size = key_len + value_len + ROW_OVERHEAD;
	QcStatus	status = QC_OK;

	if (!private_needs_row(copy, key, key_len, value, value_len))
		return QC_OK;
	if (copy->rows.len + size > copy->rows.cap)
	{
		status = private_write_rows(copy, err);
		if (status == QC_OK)
			status = private_size_buffer(copy, size, err);
	}
	if (status == QC_OK)
		qc_batch_put(&copy->rows, key, (uint16_t) key_len, value, (uint32_t) value_len);
	return status;
}

/* A QcRowVisitor that loads a row of the store into the state. */
static QcStatus
private_load_row(void *context, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	QlogPrivateState *copy = context;
	QcStatus	status = private_check_resources(copy, err);

	return status == QC_OK ? qc_sleeper_load(copy->st, key, key_len, value, value_len, err) : status;
}

/* QcSleepHost.read */
static QcStatus
private_read_rows(void *context, const uint8_t *prefix, size_t len, QcRowVisitor visit, void *arg, QcError *err)
{
	return qs_read_prefix(((QlogPrivateState *) context)->store, prefix, len, visit, arg, err);
}

/* QcRecoverHooks.store_rows: store the dirty rows, so that their partitions can sleep. */
static QcStatus
private_store_rows(void *context, QcError *err)
{
	QlogPrivateState *copy = context;
	QcStatus	status = QC_OK;

	for (bool is_done = false; !is_done && status == QC_OK;)
	{
		is_done = qc_rows_stage(copy->st, &copy->rows);

		/* If nothing was staged, the next row is larger than the buffer. */
		if (!is_done && copy->rows.len == 0)
			status = private_size_buffer(copy, 2 * copy->rows.cap, err);
		else
			status = private_write_rows(copy, err);
	}
	return status;
}

/* ---- the replay ---- */

/* QcRecoverHooks.xid_committed: does the dump's snapshot see this commit? It was under way at the cut, so it is recent. */
static QcStatus
private_sees_commit(void *context, uint64_t xid, bool *committed, QcError *err)
{
	(void) context;
	(void) err;
	*committed = !XidInMVCCSnapshot((TransactionId) xid, GetActiveSnapshot()) && TransactionIdDidCommit((TransactionId) xid);
	return QC_OK;
}

/* QcRecoverHooks.progress */
static bool
private_goes_on(void *context, const char *phase, uint64_t done, uint64_t total)
{
	(void) phase;
	(void) done;
	(void) total;
	return private_check_resources(context, NULL) == QC_OK;
}

/* QcRecoverHooks.written_end. The log of a dropped queue may have left the shared state, and is then read whole. */
static QcStatus
private_written_end(void *context, uint64_t id, QcScanPlace *end, QcError *err)
{
	const QcLog *log;
	uint64		seq;

	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, id);
	end->file = log == NULL ? PG_UINT64_MAX : log->file;
	end->position = log == NULL ? 0 : log->tail;
	seq = qlog_state->seq;
	qlog_unlock_state();
	if (!qlog_write_noerror(seq, err))
		return QC_IO;

	/* Each scan takes a buffer, and a replay may begin thousands of them. */
	return private_check_resources(context, err);
}

/* QcRecoverHooks.recall. The server's memory index knows the records of the newest files. */
static bool
private_recall(void *context, uint64_t id, QcScanPlace place, QcAppend *append)
{
	const QcLog *log;
	const QcIndexEntry *entry;

	(void) context;
	qlog_lock_state_shared();
	log = qc_log_by_id(qlog_state, id);
	entry = log == NULL ? NULL : QC_AT(qlog_state, QcIndexEntry, log->index.head);
	while (entry != NULL && (entry->file != place.file || entry->position != place.position))
		entry = QC_AT(qlog_state, QcIndexEntry, entry->of_log.next);
	if (entry != NULL)
		*append = (QcAppend) {QC_AT(qlog_state, QcPartition, entry->partition)->id, id, entry->first, entry->count, 1};
	qlog_unlock_state();
	return entry != NULL;
}

/* QcRecoverHooks.is_foreign */
static bool
private_is_foreign(void *context, uint64_t seq)
{
	int			concerns;
	int			own;

	(void) context;
	qlog_lock_state_shared();
	concerns = qlog_state->seq - seq < QC_CONCERNS ? qlog_state->concerns[seq % QC_CONCERNS] : QC_CONCERNS_UNKNOWN;
	own = QC_CONCERNS_FIRST + (int) qc_touch_place(qlog_state->touches, MyDatabaseId);
	qlog_unlock_state();

	/*
	 * The commit log stands in for the server's own notes, unless a crash or a promotion lies
	 * between.
	 */
	if (concerns == QC_CONCERNS_SERVER)
		return qlog_gate_is_ready() && seq > qlog_shared->serves_from;
	return concerns >= QC_CONCERNS_FIRST && concerns != own;
}

/* Map an empty state. Under strict overcommit the kernel may refuse the server's whole ceiling, so try smaller ones too. */
static QcStatus
private_map_state(QlogPrivateState *copy, QcError *err)
{
	QcStateConfig config = qlog_state_block_config(0);

	config.ceiling_bytes = Min(config.ceiling_bytes + STATE_BYTES, (uint64) QLOG_STATE_MEMORY_MAX_KB * 1024);
	config.state_bytes = STATE_BYTES;
	config.index_bytes = config.dedup_bytes = MB;
	for (; config.ceiling_bytes >= STATE_BYTES; config.ceiling_bytes /= 2)
	{
		void	   *block;

		copy->size = qc_state_size(&config);
		block = mmap(NULL, copy->size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
		if (block == MAP_FAILED)
			continue;
		copy->host = (QcSleepHost) {.context = copy, .mode = &qlog_debug_sleep, .read = private_read_rows};
		copy->st = qc_state_init_zeroed(block, &config);
		copy->st->sleep.host = &copy->host;
		copy->st->directory_id = qlog_state->directory_id;
		copy->st->only_database = MyDatabaseId;
		return QC_OK;
	}
	return qc_error_no_memory(err);
}

/* Load the snapshot of the checkpoint that has this mark. With the mark 0, the state stays empty. */
static QcStatus
private_load_state(QlogPrivateState *copy, uint64 mark, QcError *err)
{
	QcSnapshotHead head;
	QcStatus	status = private_open_store(copy, err);

	if (status == QC_OK)
		status = private_size_buffer(copy, ROWS_BYTES, err);
	if (status == QC_OK && mark != 0)
		status = qc_snapshot_read(qlog_io(), mark, qlog_state->directory_id, private_copy_row, copy, &head, err);
	if (status == QC_OK)
		status = private_write_rows(copy, err);
	if (status == QC_OK)
		status = qs_read(copy->store, private_load_row, copy, err);
	if (status == QC_OK)
		status = qc_sleeper_loaded(copy->st, qlog_now(), qlog_monotonic(), err);
	copy->st->shards = qlog_state->shards;

	/* So the replay takes the partitions of other databases for dropped ones. */
	copy->st->next_partition_id = Max(copy->st->next_partition_id, *(volatile uint64 *) &qlog_state->next_partition_id);
	return status;
}

/* Replay the logs up to the cut. Later entries may rest on commits that the dump does not see. */
static QcStatus
private_replay_logs(QlogPrivateState *copy, uint64 cut, QcError *err)
{
	QcRecover	recover = {.st = copy->st, .files = &copy->files, .until = cut, .redo_end = PG_UINT64_MAX};
	QcStatus	status;

	recover.now = qlog_now();
	recover.monotonic = qlog_monotonic();
	recover.hooks.context = copy;
	recover.hooks.xid_committed = private_sees_commit;
	recover.hooks.progress = private_goes_on;
	recover.hooks.store_rows = private_store_rows;
	recover.hooks.written_end = private_written_end;
	recover.hooks.recall = private_recall;
	recover.hooks.is_foreign = private_is_foreign;

	/* Without a fixed snapshot, one is needed that follows the cut. */
	PushActiveSnapshot(IsolationUsesXactSnapshot() && IsTransactionBlock() ? GetTransactionSnapshot() : GetLatestSnapshot());
	status = qc_recover_until(&recover, err);
	PopActiveSnapshot();
	qc_files_close(&copy->files);
	ereport(DEBUG1,
			(errmsg_internal("qlog: dump at entry " UINT64_FORMAT ": " UINT64_FORMAT " replayed, %u decided as seen, %u as unseen",
							 cut, (uint64) recover.replayed, recover.committed, recover.aborted)));
	return status;
}

void
qlog_private_init(QlogPrivateState *copy)
{
	qc_files_init(&copy->files, qlog_io(), (QcLayout) qlog_directory_layout);
	copy->files.directory_id = qlog_state->directory_id;
	copy->release = (MemoryContextCallback) {.func = private_release, .arg = copy};
	MemoryContextRegisterResetCallback(CurrentMemoryContext, &copy->release);
}

/* Load the snapshot of the range's mark. If that is damaged, take an older one, or else the beginning of the logs. */
static QcStatus
private_load_any(QlogPrivateState *copy, QlogDumpRange range, QcError *err)
{
	uint64_t	marks[QC_SNAPSHOT_LIST_MAX + 1] = {0};
	uint32_t	n;
	QcStatus	status = qc_snapshot_list(qlog_io(), marks, &n, err);

	if (status != QC_OK)
		return status;
	status = qc_error_set(err, QC_MISSING, "no snapshot of the checkpoint is left");
	for (uint32_t i = 0; i <= n && (status == QC_DAMAGED || status == QC_MISSING); i++)
	{
		if (marks[i] > range.mark || marks[i] < range.low_water)
			continue;
		private_release(copy);
		copy->queues.n = copy->partitions.n = 0;
		qc_writer_init(&copy->rows, copy->rows.buf, copy->rows.cap);
		status = private_map_state(copy, err);
		if (status == QC_OK)
			status = private_load_state(copy, marks[i], err);
	}
	return status;
}

QcStatus
qlog_private_replay(QlogPrivateState *copy, QlogDumpRange range, QcError *err)
{
	QcStatus	status = private_load_any(copy, range, err);

	if (status == QC_OK)
		status = private_replay_logs(copy, range.cut, err);

	/* Only partitions whose rows are stored can make room for those that the dump rouses. */
	if (status == QC_OK && copy->st->sleep.active)
		status = private_store_rows(copy, err);

	/* A cancel raises its error here. So any other interruption was for lack of memory. */
	CHECK_FOR_INTERRUPTS();
	return status == QC_INTERRUPTED ? qc_error_no_memory(err) : status;
}

QcStatus
qlog_private_begin_scan(QlogPrivateState *copy, uint64 log, QcError *err)
{
	QcScanPlace end;
	QcStatus	status = private_written_end(copy, log, &end, err);

	CHECK_FOR_INTERRUPTS();
	return status == QC_OK ? qc_scan_begin_live(&copy->scan, &copy->files, log, (QcScanPlace) {0}, end, err) : status;
}

void
qlog_private_end_scan(QlogPrivateState *copy)
{
	qc_scan_end(&copy->scan);
	qc_files_close(&copy->files);
}
