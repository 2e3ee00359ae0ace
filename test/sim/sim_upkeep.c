/*
 * sim_upkeep.c
 *		qlog's checkpointer in a simulated server: checkpoints, expired leases, dropped queues, room ahead.
 *
 * The steps of src/pg/worker/checkpoint.c and pg/worker/upkeep.c.
 */
#include "sim_server.h"

#include "core/apply/catalog.h"
#include "core/apply/sweep.h"
#include "core/delivery/due.h"
#include "core/delivery/group.h"
#include "core/delivery/lease.h"
#include "core/space/dumped.h"
#include "core/state/timer.h"
#include "in_one_go.h"

#include <stdlib.h>

#define EXPIRED_MAX	16
#define SWEEP_ROWS	5

/* ---- checkpoints ---- */

/* More room for the batch, which goes on with what it has. */
static void
grow(SimBatch *batch, QcWriter *w)
{
	size_t		len = w->len;

	batch->cap = batch->cap * 2 + 16384;
	batch->bytes = sim_realloc(batch->bytes, batch->cap);
	qc_writer_init(w, batch->bytes, batch->cap);
	w->len = len;
}

/* Dump rows ahead, a few at a time, while others go on; the last pass may be left half way. */
static void
dump_ahead(SimProc *p, QcWriter *w)
{
	uint64_t	slices = sim_chance(p->world, 50) ? sim_below(p->world, 40) : 0;
	uint32_t	scale = slices % 4 == 0 ? 1 : 40;	/* small slices rarely get as far as the
													 * cursors */

	/* Tiny rows, so that the few flights and ranges of a run are spread over blocks. */
	p->server->st->row_members = 1 + (uint32_t) (slices % 3);
	while (slices-- > 0 && !sim_world_failed(p->world))
	{
		uint32_t	rows = 1 + (uint32_t) sim_below(p->world, 6);

		if (qc_rows_ahead(p->server->st, w, rows * scale, &p->err) == QC_SHORT)
			grow(&p->server->batch, w);
		sim_pause(p);
	}
}

/* Dump what has changed; QC_END = nothing has. */
static QcStatus
dump(SimProc *p)
{
	SimServer  *server = p->server;
	SimBatch   *batch = &server->batch;
	QcWriter	w;
	QcStatus	status;

	while (batch->nlogs < SIM_REMOVE_MAX &&
		   (batch->logs[batch->nlogs] = qc_log_remove_next(server->st)) != 0)
		batch->nlogs++;
	qc_writer_init(&w, batch->bytes, batch->cap);
	dump_ahead(p, &w);
	while ((status = qc_rows_dump(server->st, &w, &batch->mark, &p->err)) == QC_SHORT)
		grow(batch, &w);
	batch->len = w.len;
	return status;
}

/*
 * What is left behind is a directory that nobody knows: the next start puts it away. A log of which a dump keeps files
 * stays in the batch.
 */
static void
remove_logs(SimProc *p)
{
	SimBatch   *batch = &p->server->batch;
	uint64_t	dumped = p->server->dumped_seq;
	uint64_t	unread[SIM_REMOVE_MAX];
	uint32_t	nunread = 0;
	uint32_t	nkept = 0;
	QcStatus	status = QC_OK;

	p->server->changing_files++;
	for (uint32_t i = 0; i < batch->nlogs && status == QC_OK; i++)
	{
		uint64_t	kept_from;

		status = qc_dumped_trim(&p->files, batch->logs[i], dumped, &kept_from, &p->err);
		if (kept_from == 0)
			unread[nunread++] = batch->logs[i];
		else
			batch->logs[nkept++] = batch->logs[i];
	}
	if (status != QC_OK || qc_log_remove_files(&p->files, unread, nunread, &p->err) != QC_OK)
		sim_broken(p, "removing a log");
	p->server->changing_files--;
	batch->nlogs = nkept;
}

/* Store the batch; it is kept when it cannot be, as its rows are clean in the state. */
static QcStatus
put_batch(SimProc *p)
{
	const SimBatch *batch = &p->server->batch;

	sim_wal_flush_to(p, batch->mark.commit_lsn);
	sim_flush(p, batch->mark.seq);
	return sim_store_batch(p);
}

void
sim_checkpoint(SimProc *p)
{
	SimServer  *server = p->server;
	QcStatus	status = server->batch.len > 0 ? QC_OK : dump(p);

	if (status == QC_END)
		return;
	if (status == QC_OK)
		status = put_batch(p);
	if (status == QC_OK && server->batch.nlogs > 0)
		status = sim_raise_floor(p, qc_low_water(server->st));
	if (status == QC_OK)
		remove_logs(p);
	else
		sim_broken(p, "checkpoint");
	server->store_full = status != QC_OK;
}

/* ---- the small things ---- */

typedef struct Expired
{
	uint64_t	ids[EXPIRED_MAX];
	uint32_t	n;
} Expired;

/*
 * Encode a put_back of the lease's last message, as a slice of its expiry. Returns false if that is its only message, or may be the one
 * that is charged in an ordered partition.
 */
static bool
put_slice(SimServer *server, const QcLease *lease, QcWriter *w)
{
	QcState    *st = server->st;
	QcPutBack	slice = {.lease = lease->id, .reason = QC_RELEASE_EXPIRED};
	const QcFlight *last = QC_AT(st, QcFlight, lease->flights.tail);
	const QcFlight *before = last == NULL ? NULL : QC_AT(st, QcFlight, last->of_lease.prev);
	const QcPartition *partition;
	QcPutBackItem item;

	if (before == NULL || before->cursor != last->cursor || before->position > last->position)
		return false;
	partition = QC_AT(st, QcPartition, QC_AT(st, QcCursor, last->cursor)->partition);
	item = (QcPutBackItem) {partition->id, last->position, 1, !qc_partition_ordered(st, partition), 0};
	qc_lapses_note_slice(server->lapses, lease, &item, 1);
	qc_effect_put(w, QC_EFFECT_PUT_BACK, &slice, 1);
	qc_effect_put_item(w, QC_EFFECT_PUT_BACK, &item);
	return true;
}

/* SimChoose: a release for each lease that is still over. Some only lose a slice, and the rest when their timer fires again. */
static bool
put_releases(void *context, SimProc *p, QcSmallPlan *small)
{
	Expired    *expired = context;
	QcWriter	w = qc_plan_small_writer(small);
	uint32_t	n = 0;

	for (uint32_t i = 0; i < expired->n; i++)
	{
		QcRelease	release = {.lease = expired->ids[i], .reason = QC_RELEASE_EXPIRED};
		const QcLease *lease = qc_lease_by_id(p->server->st, expired->ids[i]);

		if (lease == NULL || lease->owner != 0 || lease->npinned != 0 ||
			lease->deadline > p->world->monotonic)
			continue;
		release.messages = lease->nflights;
		if ((lease->id + p->server->st->seq) % 2 == 0 || !put_slice(p->server, lease, &w))
		{
			qc_lapses_note_rest(p->server->lapses, lease, QC_LAPSE_EXPIRED, 0);
			qc_effect_put(&w, QC_EFFECT_RELEASE, &release, 0);
		}
		else
			sim_oracle_sliced(p->world->oracle, lease->id);
		n++;
	}
	if (n > 0)
		qc_plan_small_done(small, &w, n);
	return n > 0;
}

static void
expire_leases(SimProc *p)
{
	QcPutBack	larger = {0};
	size_t		room = EXPIRED_MAX * qc_effect_size(QC_EFFECT_PUT_BACK, &larger, 1);
	Expired		expired;
	QcSmallPlan *small;

	expired.n = qc_timers_run(p->server->st, p->world->monotonic, expired.ids, EXPIRED_MAX);
	if (expired.n == 0)
		return;
	if (p->server->lapses == NULL)
	{
		p->server->lapses = sim_alloc(sizeof(QcLapses));
		p->server->lapses->st = p->server->st;
	}
	small = sim_arena_take(&p->arena, sizeof(QcSmallPlan));
	qc_plan_small(small, sim_arena_take(&p->arena, QC_SMALL_BUFFER(room)), room);
	(void) sim_submit(p, small, put_releases, NULL, &expired);
}

/* Room ahead for a log that has little left. */
static void
extend_ahead(SimProc *p)
{
	SimServer  *server = p->server;
	uint64_t	segment = p->world->config.segment;
	QcExtend	extend;

	for (QcLog *log = QC_AT(server->st, QcLog, server->st->logs); log != NULL;
		 log = QC_AT(server->st, QcLog, log->next))
	{
		if (log->last_file != log->file || log->allocated - log->tail > segment / 4 ||
			(log->nqueues == 0 && !qc_log_stays(server->st->shards, log->id)))
			continue;
		extend = (QcExtend)
		{
			.log = log->id, .create = log->allocated >= segment
		};
		extend.file = extend.create ? log->last_file + 1 : log->last_file;
		extend.from = extend.create ? 0 : log->last_allocated;
		extend.to = segment;

		/* Whoever needs the room will try again. */
		if (sim_extend(p, &extend) != QC_OK)
			sim_broken(p, "room ahead");
		return;
	}
}

void
sim_upkeep_main(SimProc *p)
{
	SimServer  *server = p->server;
	SimWorld   *w = p->world;

	while (!server->leaving && !sim_world_failed(w))
	{
		sim_arena_reset(&p->arena);
		if (sim_below(w, w->config.checkpoint) == 0)
			sim_checkpoint(p);
		if (sim_below(w, w->config.checkpoint) == 0)
			sim_fold(p);
		if (w->config.snapshot > 0 && sim_below(w, server->snapshot_wish ? 10 : w->config.snapshot) == 0)
			sim_snapshot(p);
		if (sim_below(w, 10) == 0)
			expire_leases(p);
		if (sim_below(w, 10) == 0)
			(void) sim_move_dying(p);
		if (sim_below(w, 10) == 0)
			(void) sim_move_delayed(p);
		if (sim_below(w, w->config.retain) == 0)
			sim_retain(p);
		if (sim_below(w, 20) == 0)
		{
			/* As in the server, the decision on a drop is logged before its queue is freed (C10). */
			if (server->st->ndecided == 0)
				(void) qc_queue_sweep(server->st, SWEEP_ROWS);
			(void) qc_group_sweep(server->st, SWEEP_ROWS);
		}
		if (sim_below(w, 200) == 0)
			extend_ahead(p);
		sim_pause(p);
	}
	sim_flush(p, server->st->seq);
}
