/*
 * sim_cluster_wal.c
 *		The WAL of a simulated cluster: insertion, streaming, redo and the commit log (sim_cluster.h).
 */
#include "sim_cluster.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/mutant.h"
#include "sim_content.h"

/* Count a step of the WAL, at which a doomed node may die. Returns false if the node is dead. */
static bool
wal_step(Node *node)
{
	if (node->doomed && sim_chance(node->cluster->w, 5))
		sim_disk_stop(node->disk);
	node->cluster->w->steps++;
	return node_alive(node);
}

/* Find the queue-only transaction of an entry, or 0. A lost seq may be reused, so the newest counts. */
static uint32_t
wal_find_txn(const Cluster *cluster, const QcWalEntry *entry)
{
	for (uint32_t i = cluster->ntxns; i > 0; i--)
		if (cluster->txns[i].seq == entry->seq && cluster->txns[i].epoch == entry->epoch)
			return cluster->txns[i].xid == 0 ? i : 0;
	return 0;
}

/* Only the first replicated entry of a history may lack a predecessor (doc/internals/protocol.md, F3). */
static void
wal_check_chain(Node *node, const QcWalEntry *entry)
{
	for (uint64_t lsn = node->end; entry->replicated && entry->previous == 0 && lsn > 0; lsn--)
		if (node->wal[lsn]->kind == QC_WAL_ENTRY && node->wal[lsn]->decoded.replicated)
			(void) sim_world_fail(node->cluster->w, "node %u: entry %u names no predecessor", node->number, (unsigned) entry->seq);
}

/* Append a record. The record of a dead node is returned too, but enters no WAL. */
WalRecord *
wal_insert(Node *node, uint32_t kind, const uint8_t *body, size_t len)
{
	Cluster    *cluster = node->cluster;
	WalRecord  *record = &cluster->records[cluster->nrecords++];

	assert(cluster->nrecords < CLUSTER_RECORDS && !node->standby);
	*record = (WalRecord) {.kind = kind, .lsn = node->end + 1};
	record->timeline = kind == WAL_SWITCH ? ++cluster->ntimelines : node->wal[node->end]->timeline;
	if (len > 0)
	{
		record->body = memcpy(sim_alloc(len), body, len);
		record->len = (uint32_t) len;
		(void) node_ok(node, qc_wal_decode(kind, record->body, len, &record->decoded, &node->err), "decode its WAL");
	}
	if (kind == QC_WAL_ENTRY)
		record->txn = wal_find_txn(cluster, &record->decoded);
	if (kind != WAL_SWITCH && !wal_step(node))
		return record;
	wal_check_chain(node, &record->decoded);
	node->wal[++node->end] = record;
	sim_trace(cluster->w->oracle, "node %u: WAL %u/%u kind 0x%x seq %u after %u xid %d", node->number, record->timeline,
			  (unsigned) record->lsn, kind, (unsigned) record->decoded.seq, (unsigned) record->decoded.previous,
			  (int) record->decoded.xid);
	return record;
}

/* Free all but the oldest `keep` records. No node may use the others again. */
void
wal_free_records(Cluster *cluster, uint32_t keep)
{
	while (cluster->nrecords > keep)
		free(cluster->records[--cluster->nrecords].body);
}

void
wal_flush(Node *node, uint64_t lsn)
{
	if (lsn > node->flushed && wal_step(node))
		node->flushed = lsn < node->end ? lsn : node->end;
}

/* Insert a barrier, as pg/log/guard.c does. */
void
wal_barrier(Node *node, uint64_t seq, bool flush)
{
	const QcState *st = node->m.st;
	QcWalMark	mark = {st->directory_id, qc_epoch(st), seq, st->replicating, node->m.carried_seq};
	uint8_t		body[QC_WALREC_MARK_SIZE + QC_WALREC_PREVIOUS_SIZE];
	QcWriter	w;

	qc_writer_init(&w, body, sizeof(body));
	qc_wal_mark_put(&w, &mark);
	(void) wal_insert(node, QC_WAL_BARRIER, body, w.len);
	if (!flush)
		return;
	wal_flush(node, node->end);
	node->m.barrier_seq = seq;
}

/* Complete a checkpoint of PostgreSQL. */
void
wal_checkpoint(Node *node, uint64_t redo)
{
	wal_insert(node, WAL_CHECKPOINT, NULL, 0)->redo = redo;
	wal_flush(node, node->end);
	if (node_alive(node))
		node->redo = redo;
}

/* Return the LSN up to which two nodes have the same WAL. */
uint64_t
wal_common(const Node *a, const Node *b)
{
	uint64_t	lsn = a->end < b->end ? a->end : b->end;

	while (a->wal[lsn] != b->wal[lsn])
		lsn--;
	return lsn;
}

/* Return the LSN of the last checkpoint record up to lsn. The first start has written one. */
uint64_t
wal_last_checkpoint(const Node *node, uint64_t lsn)
{
	while (node->wal[lsn]->kind != WAL_CHECKPOINT)
		lsn--;
	return lsn;
}

/* Receive and flush the flushed WAL of another node up to lsn. Returns false unless it continues ours. */
bool
wal_stream(Node *to, const Node *from, uint64_t lsn)
{
	if (wal_common(to, from) < to->end)
		return false;
	for (; to->end < lsn && to->end < from->flushed; to->end++)
		to->wal[to->end + 1] = from->wal[to->end + 1];
	to->flushed = to->end;
	return true;
}

/* Replay up to lsn, as pg/log/rmgr.c does. */
void
wal_redo(Node *node, uint64_t lsn)
{
	while (node->m.replayed < lsn && node_alive(node))
	{
		const WalRecord *record = node->wal[++node->m.replayed];
		QcStashRecord stashed = {(QcWalKind) record->kind, record->timeline, record->lsn, record->body, record->len};
		bool		sync = record->kind == QC_WAL_BARRIER ||
			(record->kind == WAL_CHECKPOINT && !QC_MUTATED(QC_MUTANT_STASH_SYNC_AT_BARRIER));

		if (record->len > 0 && !node_ok(node, qc_stash_append(&node->m.stash, &stashed, &node->err), "stash a record"))
			return;
		if (sync && node->standby)
			(void) node_ok(node, qc_stash_sync(&node->m.stash, &node->err), "sync the stash");
		if (record->len > 0 && (record->decoded.replicated || !node->standby) &&
			(record->kind == QC_WAL_EPOCH || record->decoded.seq > node->m.stashed.seq))
			node->m.stashed = (QcWitness) {record->decoded.epoch, record->decoded.seq, record->lsn, record->timeline};
		if (record->kind == WAL_CHECKPOINT && node->standby && node->m.stashed.seq != 0 && node_alive(node))
		{
			node->had_stashed = node->m.stashed;
			if (node->min_recovery < node->had_stashed.lsn)
				node->min_recovery = node->had_stashed.lsn;
		}
	}
}

/* Move a standby's redo pointer to that of the last replayed checkpoint. */
void
wal_restartpoint(Node *node)
{
	const WalRecord *checkpoint = node->wal[wal_last_checkpoint(node, node->m.replayed)];

	if (!node_alive(node) || checkpoint->redo <= node->redo)
		return;
	node->redo = checkpoint->redo;
	if (node->min_recovery < checkpoint->lsn)
		node->min_recovery = checkpoint->lsn;
	node_trace(node, "restartpoint");
}

/* ---- the hooks of recovery ---- */

/* Like a history file, this knows no timeline beyond the one on which the start began. */
static bool
wal_in_history(void *context, uint32_t timeline, uint64_t lsn)
{
	const Node *node = context;
	uint64_t	end = node->m.start.redo_end;

	if (timeline == node->m.start.timeline)
		return lsn <= end;
	while (end > 0 && node->wal[end]->timeline != timeline)
		end--;
	return end > 0 && lsn <= end;
}

/* Ask the commit log, which consists of the commit records in the WAL. */
static QcStatus
wal_xid_committed(void *context, uint64_t xid, bool *committed, QcError *err)
{
	const Node *node = context;

	(void) err;
	*committed = false;
	for (uint64_t lsn = 1; lsn <= node->end && xid < node->m.redo_xid; lsn++)
		*committed |= node->wal[lsn]->kind == WAL_COMMIT && node->wal[lsn]->xid == xid;
	return QC_OK;
}

static QcStatus
wal_new_epoch(void *context, uint64_t epoch, uint64_t first_seq, const uint8_t *body, size_t len, QcError *err)
{
	(void) epoch;
	(void) first_seq;
	(void) err;
	wal_flush(context, wal_insert(context, QC_WAL_EPOCH, body, len)->lsn);
	return QC_OK;
}

/* Entries from the end of the logs on are the start's own, even if a lost transaction had their seq. */
static QcStatus
wal_send(void *context, const uint8_t *body, size_t len, QcError *err)
{
	Node	   *node = context;
	WalRecord  *record = wal_insert(node, QC_WAL_ENTRY, body, len);

	(void) err;
	if (record->decoded.seq >= node->m.start.end && record->txn != 0)
	{
		node->cluster->txns[record->txn].seq = 0;
		record->txn = 0;
	}
	return QC_OK;
}

static QcStatus
wal_send_barrier(void *context, const uint8_t *body, size_t len, uint64_t *lsn, QcError *err)
{
	(void) err;
	*lsn = wal_insert(context, QC_WAL_BARRIER, body, len)->lsn;
	wal_flush(context, *lsn);
	return QC_OK;
}

static QcStatus
wal_random(void *context, uint64_t *value, QcError *err)
{
	(void) err;
	*value = sim_below(((Node *) context)->cluster->w, UINT64_MAX) | 1;
	return QC_OK;
}

QcRecoverHooks
wal_hooks(Node *node)
{
	QcRecoverHooks hooks = {node, wal_in_history, wal_xid_committed, wal_new_epoch, wal_random, .send = wal_send,
		.barrier = wal_send_barrier};

	return hooks;
}
