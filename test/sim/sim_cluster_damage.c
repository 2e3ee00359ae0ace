/*
 * sim_cluster_damage.c
 *		The scenarios "cluster-mend*": the logs of a primary are damaged after a crash (doc/internals/protocol.md, R11, R14 and R15).
 *
 * If all queues travel, damage to the records that the WAL has costs nothing. The start needs no grant,
 * however often the power fails meanwhile. A copy whose log is cut short at any place, or whose
 * directory is outdated, is either refused or has all work, also beside a local queue.
 */
#include "sim_cluster.h"

#include <stdlib.h>

#include "core/dir/whole_file.h"
#include "core/read/verify.h"

#define ROUNDS		6
#define STEPS		60			/* of work in half a round, at most */
#define SECTOR		512
#define CRASHES		3			/* during one start, at most */
#define START_STEPS 120

/* The shapes of damage. Each begins at a drawn place. */
typedef enum Shape
{
	SHAPE_CUT,					/* the file ends there */
	SHAPE_EMPTY,				/* ... or as early as it may */
	SHAPE_GONE,					/* ... or the file is removed, if it is older than that of the mark */
	SHAPE_SECTOR,				/* one sector is overwritten */
	SHAPE_REST,					/* the rest of the file is */
	SHAPE_BOUNDARY,				/* ... and the first sector of the next file */
	SHAPES
} Shape;

/* A log, and its newest file at the crash. */
typedef struct Victim
{
	uint64_t	log;
	uint64_t	file;
	bool		has_mark;		/* the checkpoint expects the log to end in that file */
} Victim;

/* ---- work ---- */

static QcLog *
any_log(Node *node)
{
	QcLog	   *chosen = NULL;
	uint64_t	n = 0;

	for (QcLog *log = QC_AT(node->m.st, QcLog, node->m.st->logs); log != NULL; log = QC_AT(node->m.st, QcLog, log->next))
		chosen = sim_below(node->cluster->w, ++n) == 0 ? log : chosen;
	return chosen;
}

/* Let a log go on in its next file, because these messages would seldom fill one. */
static void
close_file(Node *node, QcLog *log)
{
	QcExtend	extend = {.log = log->id, .file = log->last_file + 1, .to = QC_EXTEND_MIN, .create = true};

	if (log->last_file == log->file && node_ok(node, qc_log_extend_io(&node->files, &extend, &node->err), "create a file"))
		qc_log_extended(node->m.st, &extend, CLUSTER_SEGMENT);
	(void) qc_log_seal(node->m.st, log, CLUSTER_SEGMENT);
}

static void
work(Node *node)
{
	SimWorld   *w = node->cluster->w;

	for (uint64_t n = sim_below(w, STEPS); n > 0 && node_alive(node); n--)
	{
		work_step(node);
		if (sim_chance(w, 10) && node_alive(node))
			close_file(node, any_log(node));
	}
}

/*
 * Work, and mostly let the next redo begin where the last one ended, so that it reaches below the mark.
 * In the end the WAL has a push, and the witness knows of it if `is_witnessed` is set.
 * Returns a copy of the disk from the middle of the work.
 */
static SimDisk *
work_a_while(Node *node, bool is_witnessed)
{
	SimWorld   *w = node->cluster->w;
	uint64_t	redo = node->redo;
	SimDisk    *outdated;

	work(node);
	outdated = sim_disk_copy(node->disk);
	work(node);
	if (sim_chance(w, 70))
		node->redo = redo;
	if (node_alive(node))
		work_push_alone(node);
	for (uint64_t seq = node->m.st->seq; is_witnessed && node_alive(node) && node->m.confirmed_seq < seq;)
		work_guard(node);
	if (sim_chance(w, 30) && node_alive(node))
		node_checkpoint(node);
	(void) node_flush(node);
	return outdated;
}

/* ---- damage ---- */

/* Where the log's first record begins that redo will bring, with its file's header if it is the first there. Its file is 0 if there is none. */
static QcScanPlace
find_wal_horizon(Node *node, uint64_t log)
{
	QcScanPlace place = {0};
	uint64_t	before_redo = 0;
	QcScan		scan;
	QcStatus	status;

	for (uint64_t lsn = 1; lsn <= node->redo; lsn++)
		if (node->wal[lsn]->decoded.replicated && node->wal[lsn]->kind != QC_WAL_BARRIER)
			before_redo = node->wal[lsn]->decoded.seq;
	if (qc_scan_begin(&scan, &node->files, log, 0, 0, NULL) != QC_OK)
		abort();
	do
	{
		status = qc_scan_next(&scan, NULL);
		if (status == QC_END && scan.end != QC_SCAN_CLEAN)
			status = qc_scan_resync(&scan, NULL);
	}
	while (status == QC_OK && scan.record.seq <= before_redo);
	if (status == QC_OK)
		place = (QcScanPlace) {qc_scan_file(&scan), scan.position == QC_FILE_HEADER_SIZE ? 0 : scan.position};
	qc_scan_end(&scan);
	return place;
}

/* The end of the last byte of a file that is not zero, or 0 if the file is gone. */
static uint64_t
written_size(Node *node, uint64_t log, uint64_t file)
{
	static uint8_t bytes[4 * CLUSTER_SEGMENT];
	uint64_t	size;

	if (qc_files_size(&node->files, log, file, false, &size, NULL) == QC_MISSING)
		return 0;
	if (size > sizeof(bytes) || qc_files_read(&node->files, log, file, 0, bytes, (size_t) size, NULL) != QC_OK)
		abort();
	while (size > 0 && bytes[size - 1] == 0)
		size--;
	return size;
}

/* Durably overwrite up to `len` written bytes with zeros or with noise. */
static void
overwrite(Node *node, uint64_t log, QcScanPlace at, uint64_t len)
{
	SimWorld   *w = node->cluster->w;
	uint64_t	size = written_size(node, log, at.file);
	bool		is_noise = sim_chance(w, 50);
	uint8_t    *bytes;

	if (at.position >= size)
		return;
	len = len < size - at.position ? len : size - at.position;
	bytes = sim_alloc((size_t) len);
	for (uint64_t i = 0; i < len; i++)
		bytes[i] = is_noise ? (uint8_t) sim_below(w, 256) : 0;
	sim_trace(w->oracle, "log %u, file %u: %u bytes from %u on are overwritten", (unsigned) log, (unsigned) at.file, (unsigned) len, (unsigned) at.position);
	if (qc_verify_overwrite(&node->files, &(QcFinding) {.log = log, .file = at.file, .position = at.position}, bytes, (size_t) len, NULL) != QC_OK)
		abort();
	free(bytes);
}

/* Durably cut a file short. */
static void
cut(Node *node, uint64_t log, QcScanPlace at)
{
	const QcIo *io = node->files.io;
	QcHandle	handle;

	sim_trace(node->cluster->w->oracle, "log %u, file %u is cut at %u", (unsigned) log, (unsigned) at.file, (unsigned) at.position);
	if (qc_files_get(&node->files, log, at.file, true, &handle, NULL) != QC_OK || io->truncate(io->context, handle, at.position) != 0 ||
		io->sync(io->context, handle) != 0)
		abort();
}

/* Durably remove a file. */
static void
remove_file(Node *node, uint64_t log, uint64_t file)
{
	const QcIo *io = node->files.io;
	char		path[QC_PATH_MAX];

	sim_trace(node->cluster->w->oracle, "log %u, file %u is removed", (unsigned) log, (unsigned) file);
	qc_files_forget(&node->files, log, file);
	qc_path_file(path, QC_LAYOUT_FLAT, log, file, "qlog");
	if (io->unlink(io->context, path) != 0 || qc_dir_sync_parent(io, path, NULL) != QC_OK)
		abort();
}

/* Damage the log somewhere from `first` on. */
static void
damage(Node *node, const Victim *victim, QcScanPlace first, Shape shape)
{
	SimWorld   *w = node->cluster->w;
	QcScanPlace at = {first.file + sim_below(w, victim->file - first.file + 1), 0};
	uint64_t	size = written_size(node, victim->log, at.file);

	at.position = at.file == first.file ? first.position : 0;
	if (at.position >= size)
		return;
	if (shape != SHAPE_EMPTY && shape != SHAPE_GONE)
		at.position += sim_below(w, size - at.position);
	if (shape == SHAPE_GONE && at.position == 0 && victim->has_mark && at.file < victim->file)
		remove_file(node, victim->log, at.file);
	else if (shape == SHAPE_CUT || shape == SHAPE_EMPTY || shape == SHAPE_GONE)
		cut(node, victim->log, at);
	else
		overwrite(node, victim->log, at, shape == SHAPE_SECTOR ? SECTOR : size);
	if (shape == SHAPE_BOUNDARY && at.file < victim->file)
		overwrite(node, victim->log, (QcScanPlace) {at.file + 1, 0}, SECTOR);
}

/* ---- the starts ---- */

/* Start until a start is not cut short. The last one judges the node. */
static void
start(Node *node, uint64_t crashes)
{
	SimWorld   *w = node->cluster->w;

	for (;; crashes--)
	{
		if (crashes > 0)
			sim_disk_crash_at(node->disk, sim_disk_steps(node->disk) + 1 + sim_below(w, START_STEPS), (SimPoint) sim_below(w, 3));
		node_boot(node);
		if (node_alive(node))
			node_start(node);
		if (crashes == 0 || sim_world_failed(w))
			return;
		node_crash(node, true);
	}
}

/*
 * Start a copy of the crashed node on this disk, which is freed. If there is a victim, its newest file is cut
 * anywhere first. The copy must be refused, or lack nothing.
 */
static void
try_copy(const Node *node, SimDisk *disk, const Victim *victim)
{
	Cluster    *cluster = node->cluster;
	Node	   *copy = sim_alloc(sizeof(Node));

	*copy = *node;
	copy->number = CLUSTER_NODES + 1;
	copy->disk = NULL;
	node_set_disk(copy, disk);
	if (victim != NULL)
		damage(copy, victim, (QcScanPlace) {victim->file, 0}, SHAPE_CUT);

	/* Only the start itself may fail, and not a later read. */
	copy->robbed = cluster->unjudged = true;
	start(copy, 0);
	copy->robbed = cluster->unjudged = false;
	if (node_alive(copy))
		check_primary(copy);
	node_set_disk(copy, NULL);
	free(copy);
}

/* Work, crash, damage and start. */
static void
run_round(Node *node)
{
	SimWorld   *w = node->cluster->w;
	bool		is_witnessed = !w->config.all_travel || sim_chance(w, 60);
	SimDisk    *outdated = work_a_while(node, is_witnessed);
	const QcLog *log = any_log(node);
	Victim		victim = {log->id, log->file, node->m.st->ndirty == 0 && node->m.st->checkpoint_seq == node->m.st->seq};
	QcScanPlace horizon;

	node_crash(node, false);
	try_copy(node, outdated, NULL);
	try_copy(node, sim_disk_copy(node->disk), &victim);
	horizon = find_wal_horizon(node, victim.log);
	for (uint64_t n = 1 + sim_below(w, 2); n > 0 && w->config.all_travel && horizon.file != 0; n--)
		damage(node, &victim, horizon, (Shape) sim_below(w, SHAPES));
	qc_files_close(&node->files);
	start(node, sim_chance(w, 50) ? sim_below(w, CRASHES + 1) : 0);
}

bool
sim_cluster_damage(SimWorld *w)
{
	Cluster    *cluster = sim_cluster_new(w, false);

	for (uint32_t i = 0; i < ROUNDS && node_alive(cluster->leader); i++)
		run_round(cluster->leader);
	sim_cluster_free(cluster);
	return !sim_world_failed(w);
}
