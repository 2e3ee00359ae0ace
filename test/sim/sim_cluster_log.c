/*
 * sim_cluster_log.c
 *		How a primary logs an entry: credit, sequence number, WAL record and ring (sim_cluster.h).
 *
 * The steps are those of src/pg/log. Entries are staged with staging.h, whose `plan` is global.
 */
#include "sim_cluster.h"

#include "core/base/mutant.h"
#include "core/dedup/runs.h"
#include "staging.h"

/* Take a step of the work on the runs of dedup ids. */
QcStatus
work_runs(Node *node, QcStatus (*step) (QcDedupFiles *, int64_t, QcError *))
{
	QcDedupFiles files = {.st = node->m.st, .io = node->files.io};
	QcStatus	status = step(&files, node->cluster->w->now, &node->err);

	qc_dedup_close(&files);
	node->cluster->w->totals.run_steps += status == QC_OK;
	return status == QC_END ? QC_OK : status;
}

/* Take a plan's credit, and make room as often as needed. */
static bool
work_credit(Node *node, QcPlan *p)
{
	QcLack		lack;
	QcExtend	extend;
	QcStatus	status;

	while ((status = qc_plan_credit(node->m.st, node->m.ring, p, CLUSTER_SEGMENT, &lack, &extend, &node->err)) == QC_BUSY)
	{
		status = lack == QC_LACK_LOG ? qc_log_extend_io(&node->files, &extend, &node->err) :
			lack == QC_LACK_DEDUP ? work_runs(node, qc_runs_make_room) :
			qc_ring_write(node->m.st, node->m.ring, &node->files, &node->err);
		if (status != QC_OK)
			break;
		if (lack == QC_LACK_LOG)
			qc_log_extended(node->m.st, &extend, CLUSTER_SEGMENT);
	}
	return node_ok(node, status, "take credit");
}

/* Insert the WAL record of a sequenced plan, under a guard. */
static void
work_carry(Node *node, QcPlan *p)
{
	size_t		size = (size_t) qc_plan_wal_size(p);
	QcWriter	w;

	qc_plan_seal(node->m.ring, p);
	qc_writer_init(&w, stage_alloc(NULL, size), size);
	qc_plan_wal_put(node->m.st, p, &w);
	wal_insert(node, QC_WAL_ENTRY, w.buf, w.len)->xid = p->xid;
	node->m.guarded_seq = p->seq;
	if (p->replicated)
		node->m.carried_seq = p->seq;
}

/* Log a plan, which belongs to txn unless that is NULL. A lost transaction gives up its claim on the seq. */
static bool
work_append(Node *node, QcPlan *p, ClusterTxn *txn)
{
	Cluster    *cluster = node->cluster;

	if (!node_alive(node) || !work_credit(node, p))
		return false;
	qc_plan_sequence(node->m.st, node->m.ring, p, CLUSTER_SEGMENT, cluster->w->now, cluster->w->monotonic);
	for (uint32_t i = 1; i <= cluster->ntxns; i++)
		if (cluster->txns[i].seq == p->seq && cluster->txns[i].epoch == p->epoch)
			cluster->txns[i].seq = 0;
	if (txn != NULL)
	{
		txn->epoch = p->epoch;
		txn->seq = p->seq;
		txn->travels = p->travels;
	}
	if (txn != NULL && txn->copies && !QC_MUTATED(QC_MUTANT_COPY_UNDECIDED))
		wal_flush(node, node->m.visible_lsn);
	if (p->travels || p->flags != 0)
		work_carry(node, p);
	node->m.ring->wide_from = cluster->w->config.wide_from;
	return node_ok(node, qc_plan_fill(node->m.st, node->m.ring, p, &node->files, &node->err), "fill an entry");
}

/* Log the staged operations, as an immediate entry if txn is NULL, a nack or a copy. */
bool
work_log(Node *node, ClusterTxn *txn)
{
	uint64_t	xid = txn == NULL ? 0 : txn->xid;
	bool		good = node_ok(node, build(xid, xid == 0 ? 0 : QC_ENTRY_CARRIED, CLUSTER_SEGMENT), "build a plan");

	plan.immediate = txn == NULL || txn->nacks != 0 || txn->copies;
	good = good && work_append(node, &plan, txn);
	stage_clear();
	return good;
}

/* Log one effect without items as an immediate entry. */
bool
work_log_effect(Node *node, QcEffectKind kind, const void *fixed)
{
	stage_effect(kind, fixed, NULL, 0, 0);
	return work_log(node, NULL);
}
