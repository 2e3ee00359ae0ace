/*
 * sim_cluster_async.c
 *		Asynchronous pushes to local queues, and the synchronous ones behind them (sim_cluster.h, C25).
 *
 * The first two functions model pg/xact/async_pushes.c. The third tells the oracle what the clients may then rely on.
 */
#include "sim_cluster.h"

#include "core/base/mutant.h"
#include "core/state/travel.h"

static bool
async_pushes_locally(Node *node, const ClusterTxn *txn, uint64_t id)
{
	const QcQueue *queue = qc_queue_by_id(node->m.st, id);

	return txn->pushes[id] > 0 && queue != NULL && !qc_queue_travels(node->m.st, queue);
}

void
async_note(Node *node, const ClusterTxn *txn)
{
	node->m.asynchronous[txn - node->cluster->txns] = true;
	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
	{
		if (txn->pushes[id] > 0 && txn->xid != 0)
			node->m.noted_lsn[id] = node->m.visible_lsn;
		else if (txn->pushes[id] > 0 && !txn->travels && txn->seq > node->m.noted_seq[id])
			node->m.noted_seq[id] = txn->seq;
	}
}

void
async_follow(Node *node, const ClusterTxn *txn)
{
	bool		in_wal = txn->xid != 0 || txn->travels;

	for (uint64_t id = 1; id < CLUSTER_QUEUES && node_alive(node); id++)
	{
		if (!async_pushes_locally(node, txn, id))
			continue;
		if (in_wal && node->m.noted_seq[id] > qc_ring_durable(node->m.ring) && !QC_MUTATED(QC_MUTANT_HOLE_IN_LOG))
			(void) node_flush(node);
		if (txn->xid == 0 && !QC_MUTATED(QC_MUTANT_HOLE_IN_WAL))
			wal_flush(node, node->m.noted_lsn[id]);
	}
}

void
async_cover(Node *node, const ClusterTxn *txn)
{
	Cluster    *cluster = node->cluster;

	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
	{
		if (!async_pushes_locally(node, txn, id))
			continue;
		for (uint32_t i = 1; i <= cluster->ntxns; i++)
			cluster->txns[i].covered |= node->m.asynchronous[i] && cluster->txns[i].pushes[id] > 0;
	}
}
