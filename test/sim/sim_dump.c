/*
 * sim_dump.c
 *		Dumps of a simulated server (doc/internals/protocol.md, D2 and D3).
 *
 * A dump notes the digest of the live state at its cut. The server then works on, takes snapshots and reclaims files.
 * The private replay up to the cut must give the same digest.
 */
#include "sim_server.h"

#include "sim_random.h"

#include "core/checkpoint/snapshot.h"
#include "core/delivery/digest.h"
#include "in_one_go.h"

#include <stdlib.h>

#define REST_STEPS	150			/* at most, between two dumps */
#define DUMP_STEPS	600			/* at most, between the cut and the replay */

/* Return a digest of all committed queues. */
static uint64_t
digest_queues(QcState *st)
{
	uint64_t	sum = 0;

	for (const QcQueue *queue = QC_AT(st, QcQueue, st->queues.head); queue != NULL; queue = QC_AT(st, QcQueue, queue->all.next))
	{
		if (queue->state == QC_QUEUE_LIVE)
			sum += sim_mix(queue->id ^ qc_queue_digest(st, queue));
	}
	return sum;
}

/* Let the others run. Returns false if this process must end. */
static bool
goes_on(SimProc *p)
{
	sim_pause(p);
	return !p->server->leaving && !sim_world_failed(p->world);
}

static void
rest(SimProc *p, uint64_t most_steps)
{
	for (uint64_t n = sim_below(p->world, most_steps); n > 0 && goes_on(p); n--)
		continue;
}

/* QcRowVisitor */
static QcStatus
load_row(void *st, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len, QcError *err)
{
	return qc_rows_load(st, key, key_len, value, value_len, err);
}

/* QcRecoverHooks.xid_committed. No entry was undecided at the cut, so later commits make no difference. */
static QcStatus
xid_committed(void *context, uint64_t xid, bool *committed, QcError *err)
{
	const SimServer *server = context;

	(void) err;
	*committed = sim_wal_committed(&server->world->wal, xid);
	return QC_OK;
}

/* QcRecoverHooks.written_end */
static QcStatus
written_end(void *context, uint64_t id, QcScanPlace *end, QcError *err)
{
	const QcLog *log = qc_log_by_id(((SimServer *) context)->st, id);

	(void) err;
	end->file = log == NULL ? UINT64_MAX : log->file;
	end->position = log == NULL ? 0 : log->tail;
	return QC_OK;
}

/* Replay the logs privately, and compare the result. Only reads are needed, so no other process runs meanwhile. */
static void
replay_and_compare(SimProc *p, uint64_t digest)
{
	SimServer  *server = p->server;
	QcStateConfig config = {.state_bytes = 4 * server->st->mem.ceiling, .index_bytes = p->world->config.index};
	QcRecover	recover = {.files = &p->files, .until = server->dumped_seq, .redo_end = UINT64_MAX};
	QcSnapshotHead head;
	QcStatus	status = QC_OK;
	void	   *block;

	config.max_leased = server->st->max_leased;
	block = sim_alloc(qc_state_size(&config));
	recover.st = qc_state_init(block, &config);
	recover.now = p->world->now;
	recover.monotonic = p->world->monotonic;
	recover.hooks = (QcRecoverHooks) {.context = server, .xid_committed = xid_committed, .written_end = written_end};
	if (server->dumped_mark != 0)
		status = qc_snapshot_read(&p->io, server->dumped_mark, server->st->directory_id, load_row, recover.st, &head, &p->err);
	if (status == QC_OK)
		status = qc_rows_loaded(recover.st, recover.now, recover.monotonic, &p->err);
	recover.st->directory_id = server->st->directory_id;
	recover.st->shards = server->st->shards;
	if (status == QC_OK)
		status = qc_recover_until(&recover, &p->err);
	if (status != QC_OK)
		sim_broken(p, "the replay of a dump");
	else if (digest_queues(recover.st) != digest)
		(void) sim_world_fail(p->world, "the replay of a dump differs from the state at entry %llu", (unsigned long long) recover.until);
	else
		p->world->totals.dumps++;
	qc_files_close(&p->files);
	free(block);
}

/* Keep all files, and choose the newest snapshot. Returns false if the dump would have a gap. */
static bool
announce(SimProc *p)
{
	SimServer  *server = p->server;
	uint64_t	marks[QC_SNAPSHOT_LIST_MAX] = {0};
	uint64_t	low_water;
	uint32_t	n;

	server->dumped_seq = server->dumped_mark = UINT64_MAX;
	while (server->changing_files > 0)
	{
		if (!goes_on(p))
			return false;
	}
	if (qc_dir_read_low_water(&p->io, &low_water, &p->err) != QC_OK || qc_snapshot_list(&p->io, marks, &n, &p->err) != QC_OK)
		return false;
	server->dumped_mark = marks[0];
	return marks[0] >= low_water;
}

/* Take the cut, let the server work on, and replay. */
static void
dump_once(SimProc *p)
{
	SimServer  *server = p->server;
	uint64_t	digest;

	/* Digests can be compared only while no entry is undecided. */
	while (server->st->unsettled.head != 0 || server->st->seq == 0)
	{
		if (!goes_on(p))
			return;
	}
	server->dumped_seq = server->st->seq;
	digest = digest_queues(server->st);
	rest(p, DUMP_STEPS);

	/* Outlast the removal of a dropped log, which waits for a snapshot. */
	for (uint32_t n = DUMP_STEPS; n > 0 && qc_log_listed(server->st, QC_LOGS_DROPPED) != NULL && goes_on(p); n--)
		continue;

	/*
	 * Others append while this process writes, so repeat that until the logs are written to their
	 * ends.
	 */
	while (atomic_load(&server->ring->written_seq) < server->st->seq)
	{
		if (!sim_write(p, server->st->seq))
			return;
	}
	replay_and_compare(p, digest);
}

void
sim_dump_check_orphans(SimServer *server)
{
	SimProc    *p = &server->procs[SIM_BOOT_PROC];
	uint64_t   *logs;
	uint32_t	n;

	if (qc_dir_logs(sim_disk_io(server->world->disk), QC_LAYOUT_FLAT, &logs, &n, &p->err) != QC_OK)
		return;
	for (uint32_t i = 0; i < n; i++)
	{
		if (qc_log_by_id(server->st, logs[i]) == NULL)
			(void) sim_world_fail(server->world, "a start leaves the log %llu, which nothing needs", (unsigned long long) logs[i]);
	}
	free(logs);
}

void
sim_dump_main(SimProc *p)
{
	while (goes_on(p))
	{
		if (announce(p))
			dump_once(p);
		p->server->dumped_seq = p->server->dumped_mark = 0;
		rest(p, REST_STEPS);
	}
}
