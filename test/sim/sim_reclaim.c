/*
 * sim_reclaim.c
 *		qlog's reclaim worker in a simulated server: files of which nothing is needed go, others are written anew.
 *
 * The hooks are those of src/pg/worker/reclaim.c.	 Segments are small here, so every byte pays.  Others run wherever the state lock is given
 * up, and between the steps on the disk.
 */
#include "sim_server.h"

#include "core/space/live.h"
#include "core/space/reclaim.h"

#ifdef SIM_SANITIZED

/* Work that a crash cuts short does not give back what it has allocated: that is what a process would leave to the system. */
extern const char *__lsan_default_suppressions(void);

const char *
__lsan_default_suppressions(void)
{
	return "leak:sim_reclaim_main\nleak:sim_index_main\nleak:sim_dedup_main\nleak:sim_dedup_make_room\nleak:sim_dedup_claim\n"
		"leak:overlay_begin\n";
}

#endif

#define PATIENCE	300			/* steps of others that a checkpoint is waited for */
#define NAP_US		(5 * QC_SECOND)
#define DAY_US		(86400 * QC_SECOND)

/* The unneeded record that is watched until it leaves its file. */
typedef struct Watch
{
	uint64_t	log;			/* 0 = none */
	uint64_t	file;
	QcIdxEntry	record;
	int64_t		since;			/* monotonic */
} Watch;

static void
take_lock(void *context)
{
	(void) context;
}

static void
give_lock(void *context)
{
	SimProc    *p = context;

	if (sim_below(p->world, 4) == 0)
		sim_pause(p);
}

static bool
written(void *context, uint64_t seq)
{
	return sim_write(context, seq);
}

static bool
stored(void *context, uint64_t stamp)
{
	SimProc    *p = context;
	SimServer  *server = p->server;
	SimProc    *favoured = server->favoured;

	server->favoured = NULL;
	for (int i = 0; i < PATIENCE && !server->leaving && !sim_world_failed(p->world) && !qc_rows_is_stored(server->st, stamp); i++)
		sim_pause(p);
	server->favoured = favoured;
	return qc_rows_is_stored(server->st, stamp);
}

static uint64_t
low_water_now(void *context)
{
	SimProc    *p = context;

	return qc_low_water(p->server->st);
}

QcStatus
sim_raise_floor(SimProc *p, uint64_t seq)
{
	uint64_t	old;
	QcStatus	status;

	sim_lock(p, &p->server->low_water_lock);
	status = qc_dir_read_low_water(&p->io, &old, &p->err);
	if (status == QC_OK && seq > old)
		status = qc_dir_write_low_water(&p->io, seq, &p->err);
	sim_unlock(p, &p->server->low_water_lock);
	return status;
}

static QcStatus
raise_low_water(void *context, uint64_t seq, QcError *err)
{
	SimProc    *p = context;
	QcStatus	status = sim_raise_floor(p, seq);

	*err = p->err;
	return status;
}

/* Nobody copies the directory while the server runs. */
static bool
keep_out(void *context)
{
	((SimProc *) context)->server->changing_files++;
	return true;
}

static void
let_in(void *context)
{
	((SimProc *) context)->server->changing_files--;
}

static uint64_t
dumped_seq(void *context)
{
	return ((SimProc *) context)->server->dumped_seq;
}

static QcStatus
extend(void *context, const QcExtend *what, QcError *err)
{
	SimProc    *p = context;
	QcStatus	status = sim_extend(p, what);

	*err = p->err;
	return status;
}

static void
changed(void *context, uint64_t log, uint64_t file)
{
	SimProc    *p = context;

	sim_trace(p->world->oracle, "file %llu of log %llu is removed or rewritten", (unsigned long long) file,
			  (unsigned long long) log);
	p->server->gone++;
}

/* A fault that the disk was told to have; or damage that a test has made. */
static void
report(void *context, const QcError *err)
{
	SimProc    *p = context;

	p->err = *err;
	if (!p->world->allow_damage)
		sim_broken(p, "reclaiming a file");
}

static bool
go_on(void *context, const char *phase, uint64_t done, uint64_t total)
{
	SimProc    *p = context;

	(void) phase;
	(void) done;
	(void) total;
	return !p->server->leaving && !sim_world_failed(p->world);
}

static int64_t
monotonic(void *context)
{
	SimProc    *p = context;

	return p->world->monotonic;
}

static void
step(void *context, const char *what)
{
	(void) what;
	sim_pause(context);
}

static void
set_up(QcReclaim *r, SimProc *p)
{
	*r = (QcReclaim)
	{
		.st = p->server->st, .cache = &p->cache,.lock =
		{
		p, take_lock, take_lock, give_lock
		},
		.hooks =
		{
		p, written, stored, low_water_now, raise_low_water, keep_out, let_in, dumped_seq, extend, changed, report, go_on, step,
				monotonic
		},
		.segment_size = p->world->config.segment, .gain = 64
	};
}

/* Find an unneeded record in the watched file: any if `any`, and otherwise the watched one. */
static bool
find_unneeded(SimProc *p, Watch *watch, bool any)
{
	QcLiveness	look;
	bool		found = false;
	QcStatus	status;

	qc_liveness_init(&look, p->server->st, &p->cache, &p->server->reclaim.lock);
	status = qc_liveness_scan(&look, watch->log, watch->file, p->world->now, &p->err);
	for (uint32_t i = 0; status == QC_OK && i < look.index->count && !found; i++)
	{
		QcIdxEntry	entry;

		qc_idx_entry_decode(look.index->bytes + QC_IDX_HEADER_SIZE + (size_t) i * QC_IDX_ENTRY_SIZE, &entry);
		found = look.answers[i] == QC_LIVE_NOT &&
			(any || (entry.partition == watch->record.partition && entry.first == watch->record.first));
		if (found)
			watch->record = entry;
	}
	qc_liveness_end(&look);
	return found;
}

/* Fail if the watched record has outlasted the timeout. Once it is gone, watch one in a file that is drawn by lot. */
static void
watch_timeout(SimProc *p, Watch *watch)
{
	SimWorld   *w = p->world;
	const QcReclaim *r = &p->server->reclaim;
	int64_t		waited = w->monotonic - watch->since;
	const QcLogSeen *seen;
	uint64_t	lot;

	if (watch->log != 0 && find_unneeded(p, watch, false))
	{
		if (waited > r->timeout_us)
			(void) sim_world_fail(w, "file %llu of log %llu has held an unneeded record for %lld seconds",
								  (unsigned long long) watch->file, (unsigned long long) watch->log,
								  (long long) (waited / QC_SECOND));
		return;
	}
	watch->log = 0;
	if (r->nlogs == 0)
		return;
	seen = &r->logs[sim_below(w, r->nlogs)];
	lot = sim_below(w, seen->nfiles + 1);
	*watch = (Watch) {.log = seen->log, .file = lot < seen->nfiles ? seen->files[lot].file : seen->active};
	if (watch->log != 0 && !find_unneeded(p, watch, true))
		watch->log = 0;
	watch->since = w->monotonic;
}

void
sim_reclaim_main(SimProc *p)
{
	SimServer  *server = p->server;
	SimWorld   *w = p->world;
	QcReclaim  *r = &server->reclaim;
	uint32_t	growth = 1;
	int64_t		next = 0;
	Watch		watch = {0};

	set_up(r, p);
	if (w->config.ages)
	{
		r->again_us = 12 * NAP_US;
		r->still_us = 6 * NAP_US;
		r->timeout_us = w->config.timeout_us > 0 ? w->config.timeout_us : DAY_US;
	}
	while (w->config.reclaim > 0 && !server->leaving && !sim_world_failed(w))
	{
		QcReclaimBudget budget = {.files = 1 + (uint32_t) sim_below(w, 20), .us = INT64_MAX, .rewrites = 1};
		QcReclaimReport result;

		/* As src/pg/worker/reclaim.c: passes grow while work is left. */
		if (w->config.ages)
			budget = (QcReclaimBudget) {.files = 256 * growth, .us = 200000 * growth, .rewrites = growth};
		sim_arena_reset(&p->arena);
		if (w->monotonic >= next && sim_below(w, w->config.reclaim) == 0)
		{
			r->seal_us = sim_chance(w, 30);

			/* Without ages, some passes find every unneeded record overdue, and the others none. */
			if (!w->config.ages)
				r->timeout_us = sim_chance(w, 30) ? 0 : INT64_MAX;

			/*
			 * Three transactions fill a segment here, but its removal takes as many steps as in a
			 * server. With equal turns, reclaim would be busy all the time and still fall behind.
			 */
			server->favoured = w->config.ages ? p : NULL;
			if (qc_reclaim_pass(r, &budget, w->now, &result, &p->err) != QC_OK)
				sim_broken(p, "reclaiming");
			if (w->config.timeout_us > 0)
				watch_timeout(p, &watch);
			server->favoured = NULL;
			next = w->config.ages ? w->monotonic + NAP_US : 0;
			growth = !result.more ? 1 : growth < 64 ? growth * 4 : growth;
			server->snapshot_wish |= result.held > 0;
			w->totals.deleted += result.deleted;
			w->totals.rewritten += result.rewritten;
		}
		sim_pause(p);
	}
}

/* ---- those who read meanwhile ---- */

void
sim_follow(SimProc *p)
{
	if (p->gone == p->server->gone)
		return;
	sim_forget(p);
	p->gone = p->server->gone;
}

void
sim_forget(SimProc *p)
{
	qc_files_close(&p->files);
	qc_read_end(&p->cache);
}

bool
sim_is_there(SimProc *p, const SimPlace *place)
{
	return qc_live_position(p->server->st, place->partition, place->position);
}
