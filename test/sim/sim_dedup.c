/*
 * sim_dedup.c
 *		Dedup ids in a simulated server: lookups and claims, the worker that writes their files, the start, and damage.
 *
 * The steps of src/pg/xact/dedup.c, pg/log/dedup_files.c and pg/worker/index.c.  The oracle judges every lookup, and after
 * each start every id that was ever pushed is looked up.  A client claims an id before it stages the push, and where a session
 * would wait for a twin it pushes nothing.
 */
#include "sim_dedup.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/dedup/reread.h"
#include "core/read/hashes.h"
#include "core/recover/dedup_rebuild.h"
#include "sim_work.h"

#define REUSE_TRIES 8			/* to find an id that the same partition has had */
#define MEND_STEPS	1000

/* ---- messages ---- */

void
sim_dedup_put(QcMessage *message, const uint32_t *id, int64_t pushed_at, uint32_t number)
{
	message->dedup_id = (const uint8_t *) id;
	message->dedup_len = sizeof(*id);
	memset(message->id, 0, QC_ID_SIZE);
	for (int i = 0; i < 6; i++)
		message->id[i] = (uint8_t) (pushed_at / 1000 >> 8 * (5 - i));
	qc_store_u32(message->id + 8, number);
}

uint32_t
sim_dedup_number(const QcDedupTwin *twin)
{
	return qc_load_u32(twin->cell.id + 8);
}

QcDedupKey
sim_dedup_key(const QcState *st, uint64_t partition, uint32_t id)
{
	QcMessage	message = {0};
	uint8_t		hash[QC_HASH_SIZE];

	sim_dedup_put(&message, &id, 0, 0);
	qc_frame_hash(&message, hash);
	return qc_dedup_key(st, partition, hash);
}

/* ---- the start ---- */

QcStatus
sim_dedup_start(QcState *st, QcReadCache *cache, uint64_t node_id, const QcRecover *start, uint32_t *damaged, QcError *err)
{
	QcDedupFiles files = {.st = st, .io = cache->files->io};
	QcStatus	status = qc_runs_open(&files, node_id, start->mark, start->now, err);

	*damaged = 0;
	return status == QC_OK ? qc_dedup_rebuild(&files, cache, start->now, damaged, err) : status;
}

/* ---- lookups ---- */

/* Others may run whenever the state lock is given up. */
static void
lock_state(void *context, bool take)
{
	SimProc    *p = context;

	if (!take && sim_below(p->world, 4) == 0)
		sim_pause(p);
}

/* The process that holds the lock of the runs and reads the logs in place of a damaged one. */
static SimProc *rereader;

/* QcWriteLogs */
static bool
write_logs(uint64_t seq, QcError *err)
{
	bool		written = sim_write(rereader, seq);

	*err = rereader->err;
	return written;
}

static QcStatus
reread(QcDedupFiles *files, uint64_t from, uint64_t end, int64_t now, QcDedupCells *cells, QcError *err)
{
	rereader = files->context;
	sim_forget(rereader);
	return qc_dedup_reread(files, &rereader->files, write_logs, NULL, from, end, now, cells, err);
}

static QcDedupFiles *
files_of(SimProc *p)
{
	p->dedups.st = p->server->st;
	p->dedups.io = &p->io;
	p->dedups.lock = lock_state;
	p->dedups.context = p;
	p->dedups.reread = reread;
	return &p->dedups;
}

/* Something has failed with p->err.  Is that a run which the simulation has damaged, and which will be mended? */
static bool
is_mendable(SimProc *p, const char *what)
{
	if (p->world->spoiled && (p->err.code == QC_DAMAGED || p->err.code == QC_MISSING) && qc_dedup_is_path(p->err.file))
		return true;
	sim_broken(p, what);
	return false;
}

/* Take a step of the work on the runs; false = it has failed. */
static bool
take_step(SimProc *p, QcStatus (*step) (QcDedupFiles *, int64_t, QcError *))
{
	QcStatus	status;

	sim_lock(p, &p->server->dedup_lock);
	status = step(files_of(p), p->world->now, &p->err);
	qc_dedup_close(&p->dedups);
	sim_unlock(p, &p->server->dedup_lock);
	p->world->totals.run_steps += status == QC_OK;
	return status == QC_OK || status == QC_END || is_mendable(p, "writing the runs of dedup ids");
}

/* Look an id up, and have the answer judged; false = there is none, or a wrong one. */
static bool
look_up(SimProc *p, const SimTarget *target, QcDedupVerdict *verdict)
{
	SimWorld   *w = p->world;
	SimLookup	lookup = {.queue = target->queue, .partition = target->partition, .id = target->dedup,
		.window = w->config.window_us, .moment = ++w->oracle->clock, .began = w->now, .damage = w->allow_damage};
	QcDedupKey	key = sim_dedup_key(p->server->st, target->id, target->dedup);
	QcDedupTwin twin;
	const QcQueue *queue;

	for (int steps = 0; qc_dedup_find(files_of(p), key, 0, w->now, lookup.window, NULL, &twin, &p->err) != QC_OK; steps++)
	{
		if (!is_mendable(p, "looking up a dedup id") || !take_step(p, qc_runs_mend))
			return false;
		if (steps == MEND_STEPS)
			return sim_world_fail(w, "a damaged run is never mended");
	}
	queue = qc_queue_by_id(p->server->st, w->oracle->queues[target->queue].id);
	if (queue == NULL || queue->state != QC_QUEUE_LIVE)
		return false;
	*verdict = twin.verdict;
	lookup.ended = w->now;
	lookup.twin = twin.verdict == QC_DEDUP_VOID ? SIM_NONE : sim_dedup_number(&twin);
	lookup.lingers = twin.verdict == QC_DEDUP_TAKEN && twin.lingers;
	lookup.unsettled = twin.verdict == QC_DEDUP_UNSETTLED;
	w->totals.twins += lookup.twin != SIM_NONE;
	return sim_oracle_looked_up(w->oracle, &lookup);
}

/* A new id, or an old one, mostly of the same partition. */
static uint32_t
choose_id(SimWorld *w, const SimTarget *target)
{
	SimOracle  *o = w->oracle;
	const SimMessage *m = NULL;

	if (o->nnamed == 0 || sim_chance(w, 60))
		return ++o->dedup_ids;
	for (int i = 0; i < REUSE_TRIES && (m == NULL || m->queue != target->queue || m->partition != target->partition); i++)
		m = &o->messages[o->named[o->nnamed - 1 - sim_below(w, 1 + sim_below(w, o->nnamed))]];
	return m->dedup;
}

bool
sim_dedup_claim(SimWork *work, SimTarget *target)
{
	SimProc    *p = work->p;
	QcState    *st = work->server->st;
	uint64_t	queue = work->w->oracle->queues[target->queue].id;
	QcDedupVerdict verdict = QC_DEDUP_VOID;
	QcDedupClaimant other;
	QcDedupKey	key;

	target->dedup = choose_id(work->w, target);
	key = sim_dedup_key(st, target->id, target->dedup);
	for (uint32_t i = 0; i < work->nclaims; i++)
		if (qc_dedup_same(work->claims[i], key))
			return false;
	if (target->queue != work->created && !look_up(p, target, &verdict))
		return false;
	if (verdict != QC_DEDUP_VOID || qc_dedup_is_claimed(st, queue, key, p->number, &other))
		return false;
	if (!qc_dedup_claim(st, key, (QcDedupClaimant) {.pid = p->number & 0xffff}))
		qc_dedup_claim_queue(st, queue, p->number);
	work->claims[work->nclaims++] = key;
	return true;
}

void
sim_dedup_end(SimWork *work)
{
	for (uint32_t i = 0; i < work->nclaims; i++)
		qc_dedup_unclaim(work->server->st, work->claims[i], work->p->number);
	if (work->nclaims > 0)
		qc_dedup_unclaim_queues(work->server->st, work->p->number);
	qc_dedup_close(&work->p->dedups);
}

bool
sim_dedup_look(SimServer *server)
{
	SimProc    *p = &server->procs[SIM_BOOT_PROC];
	const SimOracle *o = server->world->oracle;

	/* Now and then damage is left for the running server to find. */
	if (server->world->spoiled && sim_chance(server->world, 40))
		return true;
	for (uint32_t i = 0; i < o->nnamed && !sim_world_failed(server->world); i++)
	{
		const SimMessage *m = &o->messages[o->named[i]];
		const SimQueue *known = &o->queues[m->queue];
		const QcQueue *queue = known->gone || known->damaged ? NULL : qc_queue_by_id(server->st, known->id);
		QcStr		name = sim_partition_name(m->partition);
		const QcPartition *partition = queue == NULL ? NULL : m->partition == 0 ? qc_partition_by_id(server->st, queue->default_partition_id) :
			qc_partition_by_name(server->st, queue, (const char *) name.bytes, name.len);
		SimTarget	target = {.queue = m->queue, .partition = m->partition, .id = partition == NULL ? 0 : partition->id, .dedup = m->dedup};
		QcDedupVerdict verdict;

		if (queue != NULL)
			(void) look_up(p, &target, &verdict);
	}
	qc_dedup_close(&p->dedups);
	return !sim_world_failed(server->world);
}

/* ---- writing the files ---- */

QcStatus
sim_dedup_make_room(SimProc *p, uint32_t n)
{
	SimServer  *server = p->server;
	const QcDedups *dedups = &server->st->dedups;
	QcStatus	status = QC_OK;

	sim_pause(p);
	sim_lock(p, &server->dedup_lock);
	if (qc_dedup_room(server->st) < n && dedups->head - dedups->tail >= dedups->capacity / 4)
		status = qc_runs_make_room(files_of(p), p->world->now, &p->err);
	qc_dedup_close(&p->dedups);
	sim_unlock(p, &server->dedup_lock);
	return status == QC_OK || is_mendable(p, "making room for dedup ids") ? QC_OK : status;
}

/* Write the .qhsh of a recently closed file.  Reclaim may get in the way, and then the start reads the messages. */
static void
write_hashes(SimProc *p)
{
	QcState    *st = p->server->st;
	uint64_t	queue = 1 + sim_below(p->world, st->next_queue_id);
	const QcLog *log = qc_log_by_id(st, qc_log_of_queue(st->shards, queue));
	uint64_t	back = 1 + sim_below(p->world, 4);
	uint64_t	id;
	uint64_t	file;

	if (log == NULL || log->last_dedup == 0 || log->file <= back)
		return;
	id = log->id;
	file = log->file - back;
	if (!sim_write(p, st->seq))
		return;
	sim_forget(p);
	if (!qc_hashes_usable(&p->files, id, file))
		(void) qc_read_build(&p->files, id, file, QC_BUILD_HASHES, &p->err);
}

void
sim_dedup_main(SimProc *p)
{
	SimServer  *server = p->server;
	SimWorld   *w = p->world;
	uint64_t	pace = 1u << sim_below(w, 8);	/* if it is slow, clients spill the ring themselves */

	while (!server->leaving && !sim_world_failed(w))
	{
		if (sim_below(w, pace) == 0)
			(void) take_step(p, qc_runs_work);
		if (sim_below(w, 20) == 0)
			write_hashes(p);
		sim_pause(p);
	}
}

/* ---- damage ---- */

typedef struct Victim
{
	SimWorld   *world;
	uint32_t	n;				/* files seen so far */
	char		path[QC_PATH_MAX];
	uint64_t	size;
} Victim;

/* SimVisitor: draw one of the files of dedup ids. */
static void
draw_victim(void *context, const char *path, bool is_directory, uint64_t size)
{
	Victim	   *victim = context;

	if (is_directory || size == 0 || (!qc_dedup_is_path(path) && strstr(path, ".qhsh") == NULL) ||
		sim_below(victim->world, ++victim->n) > 0)
		return;
	(void) snprintf(victim->path, sizeof(victim->path), "%s", path);
	victim->size = size;
}

void
sim_dedup_spoil(SimWorld *w)
{
	const QcIo *io = sim_disk_io(w->disk);
	Victim		victim = {.world = w};
	QcHandle	handle;

	sim_disk_visit(w->disk, draw_victim, &victim);
	if (victim.n == 0)
		return;
	sim_trace(w->oracle, "%s is damaged", victim.path);
	w->spoiled = true;
	if (sim_chance(w, 70))
		(void) sim_disk_flip(w->disk, victim.path, sim_below(w, victim.size), (uint8_t) (1u << sim_below(w, 8)));
	else if (sim_chance(w, 50))
		(void) io->unlink(io->context, victim.path);
	else if (io->open(io->context, victim.path, QC_OPEN_WRITE, &handle) == 0)
	{
		(void) io->truncate(io->context, handle, sim_below(w, victim.size));
		io->close(io->context, handle);
	}
}
