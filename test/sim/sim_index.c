/*
 * sim_index.c
 *		The merged indexes of a simulated server: they are built and pruned while reclaim deletes and rewrites files.
 *
 * The steps are those of src/pg/worker/index.c. Rounds of pruning pause at random, and the server
 * often dies at the rename of a pruned index. After each round and each start, every record that
 * exists must be named by the merged index over its file (doc/internals/protocol.md, K5).
 */
#include "sim_run.h"

#include <stdlib.h>

#include "core/dir/dir.h"
#include "core/read/merged_int.h"
#include "core/read/merged_prune.h"

#define MERGED_MAX		(1u << 20)
#define CRASH_PERCENT	40		/* of the renames of pruned indexes */
#define ROUNDS			5
#define WORK_TURNS		6000
#define RECLAIM_TURNS	6000

static int	(*plain_rename) (void *context, const char *from, const char *to);

/* Rename a pruned index, and perhaps die at this step or at the next. */
static int
rename_pruned(void *context, const char *from, const char *to)
{
	SimWorld   *w = ((SimProc *) context)->world;

	if (sim_chance(w, CRASH_PERCENT))
	{
		w->crash_step = w->steps + 1 + sim_below(w, 2);
		w->crash_point = (SimPoint) sim_below(w, 3);
		w->totals.prune_crashes++;
	}
	return plain_rename(context, from, to);
}

static bool
go_on(void *context)
{
	SimProc    *p = context;

	return !p->server->leaving && !sim_world_failed(p->world) && sim_chance(p->world, 80);
}

/* Does the file still exist? Reclaim may have deleted it, and then the index over it, since it was read. */
static bool
still_exists(SimProc *p, uint64_t log, uint64_t file)
{
	uint64_t	size;

	qc_files_forget(&p->files, log, file);
	return qc_files_size(&p->files, log, file, false, &size, NULL) == QC_OK;
}

/* Fail unless the merged index leads to the file for each of the file's records. */
static void
check_file(SimProc *p, uint64_t log, const QcMergedIndex *merged, uint64_t file)
{
	QcReadWalk	walk = {.log = log, .file = file, .last_file = file};
	QcLocation	location;
	uint64_t	partition;

	while (qc_read_walk(&p->cache, &walk, &partition, &location, &p->err) == QC_OK)
	{
		uint64_t	named = 0;

		if (qc_merged_ask(&p->cache, log, merged, partition, location.first, &named) == QC_MERGED_HERE && named == file)
			continue;
		if (!p->world->crashed && still_exists(p, log, file))
			(void) sim_world_fail(p->world, "the merged index over file %llu of log %llu does not name one of its records",
								  (unsigned long long) file, (unsigned long long) log);
		return;
	}
}

static void
check_log(SimProc *p, uint64_t log, uint64_t active)
{
	QcMergedMake make = {.files = &p->files, .log = log, .active = active};
	QcMergedFiles files = {0};
	QcMergedList list;
	QcStatus	status;

	sim_forget(p);
	status = qc_merged_list(&p->files, log, &list, &p->err);
	for (uint32_t i = 0; i < list.n && status == QC_OK; i++)
	{
		uint32_t	from = 0;
		uint32_t	to = 0;

		if (list.merged[i].last < active)
			status = qc_merged_find_files(&make, &list.merged[i], &files, &from, &to, &p->err);
		for (; from < to && !sim_world_failed(p->world); from++)
			check_file(p, log, &list.merged[i], files.ids[from]);
	}
	free(list.merged);
	free(files.ids);
}

bool
sim_index_look(SimServer *server)
{
	QcState    *st = server->st;

	if (!server->world->config.prunes)
		return true;
	for (const QcLog *log = QC_AT(st, QcLog, st->logs); log != NULL; log = QC_AT(st, QcLog, log->next))
		check_log(&server->procs[SIM_BOOT_PROC], log->id, log->file);
	return !sim_world_failed(server->world);
}

/* Write the .qidx of each closed file that lacks one, and return the log's oldest file. */
static uint64_t
index_files(SimProc *p, uint64_t log, uint64_t active)
{
	uint64_t	oldest = active;
	uint64_t   *files;
	uint32_t	n;

	if (qc_dir_files(&p->io, p->files.layout, log, &files, &n, &p->err) != QC_OK)
		return oldest;
	for (uint32_t i = 0; i < n && files[i] < active; i++)
	{
		oldest = files[i] < oldest ? files[i] : oldest;
		sim_follow(p);
		if (!qc_read_idx_usable(&p->files, log, files[i]))
			(void) qc_read_build_idx(&p->files, log, files[i], &p->err);
	}
	free(files);
	return oldest;
}

/* Run one round of pruning to its end. The other processes work during its pauses. */
static void
prune_log(SimProc *p, const QcMergedMake *make)
{
	QcPrune		prune = {.slack = 0};

	plain_rename = p->io.rename;
	p->io.rename = rename_pruned;
	while (qc_merged_prune(make, &prune, &p->err) == QC_END && !p->server->leaving && !sim_world_failed(p->world))
	{
		sim_pause(p);
		sim_follow(p);
	}
	p->io.rename = plain_rename;
	qc_merged_prune_cancel(&prune);
	p->world->totals.pruned += prune.pruned;
}

/* Errors are ignored, as in the server: the log may have been dropped, and the checks show what matters. */
static void
visit_log(SimProc *p, uint64_t log, uint64_t active)
{
	uint64_t	too_large = 0;
	QcMergedMake make = {.files = &p->files, .log = log, .active = active, .max_bytes = MERGED_MAX,
		.too_large = &too_large, .check = true, .go_on = go_on, .context = p};

	if (!sim_write(p, p->server->st->seq))
		return;
	sim_follow(p);
	prune_log(p, &make);
	check_log(p, log, active);
	make.first_file = index_files(p, log, active);
	(void) qc_merged_make(&make, &p->err);
}

void
sim_index_main(SimProc *p)
{
	SimServer  *server = p->server;
	SimWorld   *w = p->world;

	while (!server->leaving && !sim_world_failed(w))
	{
		uint64_t	queue = 1 + sim_below(w, server->st->next_queue_id);
		const QcLog *log = qc_log_by_id(server->st, qc_log_of_queue(server->st->shards, queue));

		if (log != NULL && log->file > QC_MERGED_FAN)
			visit_log(p, log->id, log->file);
		sim_pause(p);
	}
}

/* Reclaim rests while the clients work, so that files are merged before they are deleted. Then the clients rest. */
static void
run_round(SimServer *server)
{
	SimWorld   *w = server->world;

	w->config.reclaim = UINT32_MAX;
	sim_start(server);
	(void) sim_server_spawn(server, sim_holder_main);
	(void) sim_server_run(server, WORK_TURNS, NULL, NULL);
	w->config.reclaim = 1;
	server->stopping = true;
	if (!w->crashed && !sim_world_failed(w))
		(void) sim_server_run(server, RECLAIM_TURNS, NULL, NULL);
}

bool
sim_prune_life(SimWorld *w)
{
	for (int round = 0; round <= ROUNDS && !sim_world_failed(w); round++)
	{
		SimServer  *server = sim_boot(w, 0);

		if (server == NULL)
			break;

		/* The last start only judges what the last round has left. */
		if (round < ROUNDS)
			run_round(server);
		sim_end(server, sim_any_crash(w));
	}
	return !sim_world_failed(w);
}
