/*
 * sim_cluster_node.c
 *		The life of a node: crashes, starts, checkpoints, folding and promotion (sim_cluster.h).
 *
 * The steps are those of recover.c, checkpoint.c and follower.c in src/pg/worker.
 */
#include "sim_cluster.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "core/checkpoint/rows.h"
#include "core/dir/following.h"
#include "in_one_go.h"
#include "store/deltas.h"

#define STORE		"store"
#define SECOND		"second"	/* the store of diverted checkpoints; empty if there is none */
#define RING_BYTES	16384
#define BATCH_BYTES (1u << 20)
#define SYSTEM_ID	77

bool
node_alive(const Node *node)
{
	return node->m.up && !sim_disk_crashed(node->disk) && !sim_world_failed(node->cluster->w);
}

/* Can the node go on after this result? An error fails the run, unless the node has died or may be refused. */
bool
node_ok(Node *node, QcStatus status, const char *what)
{
	if (node->robbed && (status == QC_GAP || status == QC_DAMAGED || status == QC_MISSING))
		node->m.up = false;
	if (status != QC_OK && node_alive(node))
		(void) sim_world_fail(node->cluster->w, "node %u cannot %s: %s (%s) %s", node->number, what, node->err.text,
							  qc_status_name(status), node->err.file);
	return node_alive(node);
}

void
node_trace(const Node *node, const char *event)
{
	sim_trace(node->cluster->w->oracle, "node %u: %s (redo %u, replayed %u, end %u, seq %u)", node->number, event,
			  (unsigned) node->redo, (unsigned) node->m.replayed, (unsigned) node->end,
			  node->m.st == NULL ? 0 : (unsigned) node->m.st->seq);
}

/* Free the state and everything that a start has opened. */
static void
node_drop_state(Node *node)
{
	qc_follow_end(&node->m.start);
	if (node->m.store != NULL)
		qs_close(node->m.store);
	node->m.store = NULL;
	free(node->m.blocks[0]);
	free(node->m.blocks[1]);
	qc_files_close(&node->files);
	qc_files_init(&node->files, sim_disk_io(node->disk), QC_LAYOUT_FLAT);
}

/* End the node's processes, or cut its power. Either may lose unflushed WAL. */
void
node_crash(Node *node, bool power)
{
	SimWorld   *w = node->cluster->w;

	power |= node->torn;
	node_trace(node, power ? "loses power" : "is killed");
	node_drop_state(node);
	memset(&node->m, 0, sizeof(node->m));
	if (power)
		sim_disk_reboot(node->disk, sim_chance(w, 30) ? SIM_LOSE_ALL : SIM_RANDOM, SIM_RANDOM);
	else
		sim_disk_spare(node->disk);
	if (sim_chance(w, 50))
		node->flushed += sim_below(w, node->end - node->flushed + 1);
	node->end = node->flushed;
	node->doomed = node->torn = false;
}

/* Stop the node and replace its disk. Either disk may be NULL. */
void
node_set_disk(Node *node, SimDisk *disk)
{
	if (node->disk != NULL)
	{
		node_crash(node, false);
		sim_disk_free(node->disk);
	}
	node->disk = disk;
	if (disk != NULL)
		qc_files_init(&node->files, sim_disk_io(disk), QC_LAYOUT_FLAT);
}

/* Make `to` a stopped standby with the files and the flushed WAL of `from`. Backup tools skip the marker. */
void
node_copy(Node *to, const Node *from)
{
	node_set_disk(to, sim_disk_copy(from->disk));
	(void) to->files.io->unlink(to->files.io->context, QC_MARKER_NAME);
	sim_disk_reboot(to->disk, SIM_KEEP_ALL, SIM_KEEP_ALL);
	to->end = 0;
	(void) wal_stream(to, from, from->end);
	to->standby = true;
	to->diverged = from->diverged;
	to->from_backup = true;
	to->had_logged = from->had_logged;
	to->had_stashed = from->had_stashed;
	to->redo = from->redo;
	to->min_recovery = from->standby ? from->min_recovery : to->end;
}

/* ---- PostgreSQL's start ---- */

/* Create the empty mark of a standby, as the postmaster does. */
static void
node_mark_standby(Node *node)
{
	const QcIo *io = node->files.io;
	QcHandle	handle;

	if (io->open(io->context, QC_FOLLOWING_PATH, QC_OPEN_WRITE | QC_OPEN_CREATE, &handle) == 0)
		io->close(io->context, handle);
	(void) io->sync_directory(io->context, QC_STASH_DIRECTORY);
}

/* Start PostgreSQL. A standby replays until it is consistent, and a primary to the end. */
void
node_boot(Node *node)
{
	QcError		damage;

	node->m.up = true;
	node->m.replayed = node->redo;
	node_trace(node, node->standby ? "boots as a standby" : "boots");
	if (node->standby)
		node_mark_standby(node);
	node->m.stash.io = node->files.io;
	node->m.stash.salt = sim_below(node->cluster->w, UINT64_MAX) | 1;
	node->m.stash.segment_size = node->cluster->stash_segment;
	if (!node_ok(node, qc_stash_rewind(node->files.io, node->redo, &damage, &node->err), "rewind the stash"))
		return;
	node->err = damage;
	(void) node_ok(node, damage.code, "trust the stash");
	if (node->standby)
		wal_redo(node, node->min_recovery);
	else
		node_end_redo(node);
}

/*
 * Replay the rest. Crash recovery then takes a checkpoint, and a promotion begins a timeline and asks
 * for one. No guard holds either back. Transactions on tables may commit before qlog starts.
 */
void
node_end_redo(Node *node)
{
	bool		promoted = node->standby;

	wal_redo(node, node->end);
	if (!node_alive(node) || !node_ok(node, qc_stash_close(&node->m.stash, &node->err), "close the stash"))
		return;
	if (node->m.stashed.seq != 0)
		node->had_stashed = node->m.stashed;
	for (uint64_t lsn = 1; lsn <= node->end; lsn++)
		if (node->wal[lsn]->xid >= node->m.next_xid)
			node->m.next_xid = node->wal[lsn]->xid + 1;
	node->m.redo_xid = node->m.next_xid;
	node->standby = false;
	if (promoted)
		node->flushed = wal_insert(node, WAL_SWITCH, NULL, 0)->lsn;
	if (!promoted || sim_chance(node->cluster->w, 30))
		wal_checkpoint(node, node->end);
	while (sim_chance(node->cluster->w, 50))
		wal_insert(node, WAL_COMMIT, NULL, 0)->xid = node->m.next_xid++;
}

/* ---- the second store (K2) ---- */

static bool
node_is_diverted(const Node *node)
{
	size_t		len = 0;

	return sim_disk_swapped(node->disk, SECOND, &len) != NULL && len > 0;
}

/* Give the store `to` the rows of `from`, or none if that is NULL. */
static QcStatus
node_copy_store(Node *node, const char *from, const char *to)
{
	size_t		len = 0;
	const uint8_t *rows = from == NULL ? NULL : sim_disk_swapped(node->disk, from, &len);
	int			rc = sim_disk_swap(node->disk, to, len > 0 ? (const void *) rows : "", len);

	return rc == 0 ? QC_OK : qc_error_sys(&node->err, rc, to, "could not write");
}

/* Copy a store, and send the checkpoints to the copy from now on. */
static QcStatus
node_switch_store(Node *node, const char *from, const char *to)
{
	QcStatus	status = node_copy_store(node, from, to);

	if (status != QC_OK)
		return status;
	qs_close(node->m.store);
	node->m.store = NULL;
	return sim_store_open(node->disk, to, 16 * BATCH_BYTES, false, false, &node->m.store, &node->err);
}

/* Before a start, put the second store in place, or discard it in a copy and during a backup. */
static QcStatus
node_settle_stores(Node *node, bool copied)
{
	QcStatus	status;

	if (!node_is_diverted(node))
		return QC_OK;
	status = copied || node->in_backup ? QC_OK : node_copy_store(node, SECOND, STORE);
	return status == QC_OK ? node_copy_store(node, NULL, SECOND) : status;
}

/* Put the second store in place if no backup runs. */
void
node_end_diversion(Node *node)
{
	QcStatus	status;

	if (node->in_backup || node->m.store == NULL || !node_is_diverted(node))
		return;
	node_trace(node, "puts its second store in place");
	status = node_switch_store(node, SECOND, STORE);
	if (status == QC_OK)
		status = node_copy_store(node, NULL, SECOND);
	(void) node_ok(node, status, "replace its store");
}

/* ---- dedup ids ---- */

static void *
node_alloc(void *context, size_t size)
{
	(void) context;
	return malloc(size);
}

static void
node_free(void *context, void *memory)
{
	(void) context;
	free(memory);
}

/* Begin to read the node's logs. */
void
node_read_init(Node *node, QcReadCache *cache)
{
	qc_read_init(cache, &node->files, node_alloc, node_free, NULL);
}

/* Find the dedup ids again, at a start. */
static QcStatus
node_start_dedups(Node *node)
{
	QcReadCache cache;
	uint32_t	damaged;
	QcStatus	status;

	node_read_init(node, &cache);
	status = sim_dedup_start(node->m.st, &cache, node->m.node_id, &node->m.start, &damaged, &node->err);
	qc_read_end(&cache);
	return status == QC_OK && damaged > 0 ? QC_DAMAGED : status;
}

/* Look up a dedup id of a queue. Returns false if the node has died. */
bool
node_find_twin(Node *node, uint64_t queue, uint32_t id, QcDedupTwin *twin)
{
	QcDedupFiles files = {.st = node->m.st, .io = node->files.io};
	QcStatus	status = qc_dedup_find(&files, sim_dedup_key(files.st, CLUSTER_PARTITION(queue), id), 0, node->cluster->w->now,
									   QC_HOUR, NULL, twin, &node->err);

	qc_dedup_close(&files);
	return node_ok(node, status, "look up a dedup id");
}

/* ---- qlog's start ---- */

static QcStatus
node_load_row(void *st, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	return qc_rows_load(st, key, key_len, value, value_len, err);
}

/* Tell the start how far redo has come. No later redo stops before that point. */
static void
node_find_position(Node *node)
{
	QcRecover  *start = &node->m.start;

	start->in_recovery = node->standby;
	start->redo_end = node->min_recovery = node->m.replayed;
	start->timeline = node->wal[node->standby ? node->m.replayed : node->end]->timeline;
	start->now = node->cluster->w->now;
	start->monotonic = node->cluster->w->monotonic;
}

/* Load the checkpoint into a new state, and run the core's recovery. */
static QcStatus
node_recover(Node *node, const QcIdentity *identity)
{
	QcStateConfig config = {.state_bytes = 2u << 20, .index_bytes = 128u << 10, .dedup_bytes = 16u << 10, .max_leased = 100};
	NodeMemory *m = &node->m;
	QcStatus	status;

	node_drop_state(node);
	m->place.segment = m->obsolete_segment = m->obsolete_seq = 0;
	m->st = qc_state_init(m->blocks[0] = malloc(qc_state_size(&config)), &config);
	m->ring = qc_ring_init(m->blocks[1] = malloc(qc_ring_block_size(RING_BYTES)), RING_BYTES, 0);
	m->start = (QcRecover)
	{
		.st = m->st, .ring = m->ring, .files = &node->files, .segment_size = CLUSTER_SEGMENT,
		.stash = node->files.io, .copied = identity->copied, .from_backup = node->from_backup,
		.had_logged = node->had_logged, .had_stashed = node->had_stashed, .hooks = wal_hooks(node)
	};
	node_find_position(node);
	status = sim_store_open(node->disk, STORE, 16 * BATCH_BYTES, true, false, &m->store, &node->err);
	if (status == QC_OK)
		status = qs_read(m->store, node_load_row, m->st, &node->err);
	if (status == QC_OK)
		status = qc_rows_loaded(m->st, m->start.now, m->start.monotonic, &node->err);
	if (status == QC_OK)
		status = qc_following_read(node->files.io, &m->start.follows, &m->start.known, &node->err);
	m->st->directory_id = identity->directory_id;
	m->st->shards = identity->shards;
	return status == QC_OK ? qc_recover(&m->start, &node->err) : status;
}

/* Tell the witness that the logs are durable through seq. */
void
node_witness_logs(Node *node, uint64_t seq)
{
	if (node_alive(node))
		node->had_logged = (QcWitness) {qc_epoch(node->m.st), seq, node->flushed, node->m.start.timeline};
}

/* Finish a start or a promotion, and judge the new primary. */
static void
node_complete(Node *node)
{
	QcStatus	status;

	node->had_stashed.seq = 0;
	node_witness_logs(node, node->m.st->seq);
	status = qc_following_remove(node->files.io, &node->err);
	if (status == QC_OK && (!node->in_backup || QC_MUTATED(QC_MUTANT_STASH_GONE_IN_BACKUP)))
		status = qc_stash_remove(node->files.io, 0, UINT64_MAX, false, &node->err);
	if (!node_ok(node, status, "remove the stash") ||
		(!node->m.st->dedups.followed && !node_ok(node, node_start_dedups(node), "find its dedup ids")))
		return;
	node->m.st->dedups.followed = false;
	node->m.carried_seq = node->m.st->replicated_seq;
	node->m.open = true;
	node_trace(node, "is open");
	if (!node->cluster->unjudged)
		check_primary(node);
}

/*
 * Start qlog. Only a node that has diverged may have a checkpoint of another history. It then
 * replays its logs from their beginning.
 */
void
node_start(Node *node)
{
	SimWorld   *w = node->cluster->w;
	QcDirChoice choice = {.layout = QC_LAYOUT_FLAT, .shards = w->config.shards};
	QcIdentity	identity;
	uint64_t	id = sim_below(w, UINT64_MAX) | 1;
	uint32_t	strays;
	QcStatus	status = qc_dir_open(node->files.io, SYSTEM_ID, &choice, id, id, &identity, &node->err);

	if (status == QC_OK)
		status = qc_dir_sweep(node->files.io, QC_LAYOUT_FLAT, &strays, &node->err);
	if (status == QC_OK)
		status = node_settle_stores(node, identity.copied);
	if (status == QC_OK)
		status = node_recover(node, &identity);
	if (status == QC_HISTORY && node->diverged && sim_disk_swap(node->disk, STORE, "", 0) == 0)
		status = node_recover(node, &identity);
	if (status == QC_OK && identity.copied)
		status = qc_dir_adopt(node->files.io, id, &identity, &node->err);
	if (!node_ok(node, status, "start"))
		return;
	node_trace(node, "has started");
	node->diverged = node->from_backup = false;
	w->totals.recoveries++;
	node->m.node_id = identity.node_id;
	if (node->m.start.follower == NULL)
	{
		node_complete(node);
		return;
	}
	qc_follow_begin(&node->m.start);
	(void) node_ok(node, node_start_dedups(node), "find its dedup ids");
}

/* ---- running ---- */

/* Make the logs durable. Returns false if the node has died, or has started again. */
bool
node_flush(Node *node)
{
	QcDirtyFile files[16];
	uint64_t	seq = 0;
	bool		more = true;
	QcStatus	status;

	if (!node_alive(node))
		return false;
	status = qc_ring_write(node->m.st, node->m.ring, &node->files, &node->err);
	while (status == QC_OK && more)
	{
		uint32_t	n = qc_ring_take_dirty(node->m.st, node->m.ring, files, 16, &seq, &more);

		for (uint32_t i = 0; i < n && status == QC_OK; i++)
			status = qc_ring_sync_file(&node->files, &files[i], &node->err);
	}
	if (status == QC_OK)
		qc_ring_publish(node->m.ring, seq);
	return node_ok(node, status, "flush");
}

/* Store a checkpoint of qlog, during a base backup in the second store. A primary announces its mark first (W5). */
void
node_checkpoint(Node *node)
{
	static uint8_t bytes[BATCH_BYTES];
	QcWriter	batch;
	QcRowsMark	mark;
	QcStatus	status;

	if (qc_provisional_stands(&node->m.start) || !node_flush(node))
		return;
	qc_writer_init(&batch, bytes, sizeof(bytes));
	status = qc_rows_dump(node->m.st, &batch, &mark, &node->err);
	if (status == QC_END || !node_ok(node, status, "dump its state"))
		return;
	node_trace(node, "checkpoint");
	wal_flush(node, mark.commit_lsn);
	if (node->m.open && (node->in_backup || node_is_diverted(node)) && mark.seq > node->m.barrier_seq &&
		!QC_MUTATED(QC_MUTANT_DIVERTED_UNVOUCHED) && !work_vouch(node, mark.seq))
		return;
	if (node->m.open && node->m.st->replicating && mark.seq > node->m.barrier_seq && !QC_MUTATED(QC_MUTANT_MARK_UNANNOUNCED))
		wal_barrier(node, mark.seq, true);
	if (node->in_backup && !node_is_diverted(node) && !node_ok(node, node_switch_store(node, STORE, SECOND), "copy its store"))
		return;
	status = qs_append(node->m.store, bytes, batch.len, QC_ROW_REASON, &node->err);
	if (status == QC_OK && mark.seq % 2 == 0)
		status = qs_fold_slice(node->m.store, 1 + (uint32_t) (mark.seq % 50), &node->err);
	if (node_ok(node, status, "store a checkpoint"))
		qc_rows_stored(node->m.st, &mark);
	if (node->m.open && mark.seq <= node->m.barrier_seq)
		node_witness_logs(node, mark.seq > node->m.confirmed_seq ? mark.seq : node->m.confirmed_seq);
}

/* Raise the minimum recovery point (F2), and fold a slice. Returns as qc_follow_step does. */
QcStatus
node_fold(Node *node, uint64_t budget)
{
	if (!QC_MUTATED(QC_MUTANT_FOLD_AHEAD))
		node->min_recovery = node->m.replayed;
	node->m.start.now = node->cluster->w->now;
	node->m.start.monotonic = node->cluster->w->monotonic;
	return qc_follow_step(&node->m.start, node->standby ? node->m.replayed : INT64_MAX, budget, &node->m.place, &node->err);
}

/* Remove the segments of the stash that a stored checkpoint has passed. */
static void
node_trim_stash(Node *node)
{
	NodeMemory *m = &node->m;

	if (m->obsolete_seq != 0 && !node->in_backup && !node_is_diverted(node) &&
		(m->st->checkpoint_seq >= m->obsolete_seq || QC_MUTATED(QC_MUTANT_TRIM_EARLY)))
	{
		node_trace(node, "trims the stash");
		(void) node_ok(node, qc_stash_remove(node->files.io, 0, m->obsolete_segment, false, &node->err), "trim the stash");
		m->obsolete_seq = 0;
	}
	if (m->obsolete_seq == 0 && m->place.segment > m->obsolete_segment)
	{
		m->obsolete_segment = m->place.segment;
		m->obsolete_seq = m->st->seq;
	}
}

/* Promote a follower that has folded everything. Returns false if the node has died. */
bool
node_take_over(Node *node)
{
	QcStatus	status;

	node_find_position(node);
	if (!node_flush(node))
		return false;
	status = qc_follow_promote(&node->m.start, &node->err);
	if (status == QC_RETRY && qc_provisional_stands(&node->m.start))
	{
		node_start(node);
		if (node_alive(node) && node->m.start.follower != NULL)
			node_follow(node, UINT64_MAX);
		return false;
	}
	if (!node_ok(node, status, "take over"))
		return false;
	qc_follow_end(&node->m.start);
	return true;
}

/* A QcXidEnded. The model's WAL has no records of rollbacks. */
static bool
node_xid_ended(void *context, uint64_t xid, bool *committed)
{
	const Node *node = context;

	*committed = false;
	for (uint64_t lsn = 1; lsn <= node->m.replayed; lsn++)
		*committed |= node->wal[lsn]->kind == WAL_COMMIT && node->wal[lsn]->xid == xid;
	return *committed;
}

/* Give the follower a turn. If redo has ended and all is folded, it completes the promotion. */
void
node_follow(Node *node, uint64_t budget)
{
	bool		provisional = qc_provisional_stands(&node->m.start);
	QcStatus	status = node_fold(node, budget);

	node_trace(node, "has folded");
	if (provisional && status == QC_RETRY)
	{
		node_start(node);
		if (node_alive(node) && node->m.start.follower != NULL)
			node_follow(node, budget);
		return;
	}
	if (!node_ok(node, status == QC_END ? QC_OK : status, "fold"))
		return;
	if (status == QC_END && !qc_provisional_stands(&node->m.start))
		check_follower(node);

	/* A reader asks for the commits whose decisions have not come (F6). */
	if (status == QC_END && node->standby && sim_chance(node->cluster->w, 15))
		qc_provisional_settle(&node->m.start, node_xid_ended, node->m.replayed);
	if (status != QC_END || node->standby)
		node_trim_stash(node);
	else if (node_take_over(node))
		node_complete(node);
}
