/*
 * sim_cluster_commit.c
 *		Committing or rolling back the transactions of a primary (sim_cluster.h).
 */
#include "sim_cluster.h"

#include "core/apply/apply.h"
#include "staging.h"

/* Flush the WAL and wait for a synchronous standby. A primary that finds none promises nothing. */
void
work_await(Node *node, ClusterTxn *txn)
{
	Cluster    *cluster = node->cluster;
	uint64_t	first = sim_below(cluster->w, cluster->nnodes);

	wal_flush(node, node->end);
	txn->told = node_alive(node);
	for (uint32_t i = 0; i < cluster->nnodes && txn->told && cluster->sync && node == cluster->leader && !txn->promised; i++)
	{
		Node	   *standby = &cluster->nodes[(first + i) % cluster->nnodes];

		txn->promised = standby->standby && node_alive(standby) && !standby->cut_off && wal_stream(standby, node, node->end);
	}
	if (txn->promised)
		cluster->promised = node->wal[node->end];
}

/* Insert the commit record of a transaction. */
void
work_insert_commit(Node *node, ClusterTxn *txn)
{
	WalRecord  *record = wal_insert(node, WAL_COMMIT, NULL, 0);

	record->xid = txn->xid;
	record->txn = (uint32_t) (txn - node->cluster->txns);
	node->m.visible_lsn = record->lsn;
}

/* Commit a delete or a reschedule (C17). Pops go on until its decision, which is not flushed. */
static void
work_commit_claimed(Node *node, ClusterTxn *txn)
{
	QcDecision	decision = {txn->timeline};
	QcDecisionItem item = {.seq = txn->seq, .committed = 1};

	work_insert_commit(node, txn);
	item.lsn = node->m.visible_lsn;
	work_await(node, txn);
	while (node_alive(node) && sim_chance(node->cluster->w, 50))
		work_pop(node, work_any_queue(node), NULL);
	stage_effect(QC_EFFECT_DECISION, &decision, &item, sizeof(item), 1);
	if (work_log(node, NULL))
		lock_release(node, txn->locker, false);
}

/* End a transaction whose entry is logged. `waits` makes its commit synchronous. */
void
work_end(Node *node, ClusterTxn *txn, bool committed, bool waits)
{
	SimWorld   *w = node->cluster->w;

	if (committed && txn->locker != NULL)
	{
		work_commit_claimed(node, txn);
		return;
	}
	if (txn->locker != NULL)
		lock_release(node, txn->locker, false);
	if (committed && waits)
		async_follow(node, txn);
	if (committed && txn->xid != 0)
		work_insert_commit(node, txn);
	if (committed && waits && (txn->travels || txn->xid != 0))
		work_await(node, txn);
	else if (committed && waits)
		txn->told = node_flush(node);
	else if (committed && txn->xid == 0 && txn->seq > node->m.visible_loose)
		node->m.visible_loose = txn->seq;
	if (committed && !waits)
		async_note(node, txn);
	else if (txn->told)
		async_cover(node, txn);
	if (node_alive(node))
		qc_settle(node->m.st, qc_unsettled_by_seq(node->m.st, txn->seq), committed,
				  committed && txn->xid != 0 ? node->m.visible_lsn : 0, w->monotonic);
}

/* The same with a drawn outcome. Unless `surely` is set, it may roll back or commit asynchronously. */
void
work_finish(Node *node, ClusterTxn *txn, bool surely)
{
	SimWorld   *w = node->cluster->w;
	bool		committed = surely || txn->xid == 0 || !sim_chance(w, w->config.rollback);

	work_end(node, txn, committed, surely || txn->creates + txn->drops != 0 || !sim_chance(w, w->config.weak));
}

/* End the transaction that is committing in this slot, if there is one. */
void
work_finish_slot(Node *node, uint64_t slot)
{
	if (node->m.committing[slot] != 0)
		work_finish(node, &node->cluster->txns[node->m.committing[slot]], false);
	node->m.committing[slot] = 0;
}

void
work_finish_all(Node *node)
{
	for (uint64_t slot = 0; slot < CLUSTER_OPEN; slot++)
		work_finish_slot(node, slot);
}

/* End also the transactions that have only locked messages so far. */
void
work_end_all(Node *node)
{
	work_finish_all(node);
	for (uint32_t i = 0; i < CLUSTER_LOCKERS; i++)
		lock_release(node, &node->m.lockers[i], false);
	lock_cordon(node, 0);
}
