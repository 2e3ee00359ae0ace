/*
 * sim_cluster_group.c
 *		The pauses and limits of groups in a simulated cluster, and their check (sim_cluster.h).
 *
 * A group has the definition of the last such transaction whose commit record is in the node's WAL, also in a queue
 * that does not travel. Its limit tells which transaction that is, and is too high to hold a pop back.
 */
#include "sim_cluster.h"

#include "core/state/group_definition.h"
#include "staging.h"

#define PLACES_MIN 100000

void
group_stage_definition(Node *node, ClusterTxn *txn, uint64_t queue)
{
	SimWorld   *w = node->cluster->w;
	QcGroupAlter alter = {.queue = queue, .name = {(const uint8_t *) "", 0}};
	QcOptions	options = {0};
	QcWriter	writer;

	txn->defines = queue;
	txn->pauses = !group_is_paused(node, queue) && sim_chance(w, 25);
	txn->places = sim_chance(w, 75) ? PLACES_MIN + (txn - node->cluster->txns) : 0;
	options.set = txn->places == 0 ? 0 : QC_OPTION_BIT(QC_OPT_CONCURRENCY_LIMIT);
	options.value[QC_OPT_CONCURRENCY_LIMIT] = txn->places;
	qc_writer_init(&writer, stage_alloc(NULL, QC_OPTIONS_ENCODED_MAX), QC_OPTIONS_ENCODED_MAX);
	qc_options_put(&writer, &options);
	alter.flags = txn->pauses ? QC_QUEUE_NO_POP : 0;
	alter.options = (QcStr) {writer.buf, (uint16_t) writer.len};
	stage_effect(QC_EFFECT_GROUP_ALTER, &alter, NULL, 0, 0);
}

/* The last transaction up to lsn that has defined the queue's group, or else transaction 0, which defines nothing. */
static const ClusterTxn *
group_definer(const Node *node, uint64_t queue, uint64_t lsn)
{
	const ClusterTxn *txns = node->cluster->txns;

	while (lsn > 0 && txns[node->wal[lsn]->txn].defines != queue)
		lsn--;
	return lsn == 0 ? txns : &txns[node->wal[lsn]->txn];
}

bool
group_is_paused(const Node *node, uint64_t queue)
{
	return group_definer(node, queue, node->end)->pauses;
}

void
group_check(Node *node, uint64_t lsn)
{
	QcState    *st = node->m.st;

	for (uint64_t id = 1; id < CLUSTER_QUEUES && node_alive(node); id++)
	{
		const QcQueue *queue = qc_queue_by_id(st, id);
		const ClusterTxn *definer;
		const QcGroup *group;

		if (queue == NULL || queue->state != QC_QUEUE_LIVE)
			continue;
		definer = group_definer(node, id, lsn);
		group = qc_group_by_id(st, queue, QC_DEFAULT_GROUP);
		if (qc_group_is_paused(st, group) != definer->pauses || qc_group_options(st, group)->value[QC_OPT_CONCURRENCY_LIMIT] != definer->places)
			(void) sim_world_fail(node->cluster->w, "node %u, queue %u: the group lacks the definition of transaction %u",
								  node->number, (unsigned) id, (unsigned) (definer - node->cluster->txns));
	}
}
