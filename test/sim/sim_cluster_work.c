/*
 * sim_cluster_work.c
 *		The transactions of a primary, and the choice of its next piece of work (sim_cluster.h).
 *
 * Message i of transaction t begins with the number 10 * t + i.
 */
#include "sim_cluster.h"

#include <assert.h>
#include <stdio.h>

#include "core/apply/apply.h"
#include "core/base/mutant.h"
#include "core/dedup/runs.h"
#include "core/delivery/attempt.h"
#include "core/delivery/finish.h"
#include "core/delivery/lease.h"
#include "core/delivery/letters.h"
#include "core/state/claim.h"
#include "core/state/travel.h"
#include "staging.h"

/* Begin the cluster's next transaction. */
static ClusterTxn *
work_begin(Node *node, bool joint)
{
	ClusterTxn *txn = &node->cluster->txns[++node->cluster->ntxns];

	assert(node->cluster->ntxns < CLUSTER_TXNS);
	node->cluster->w->totals.transactions++;
	txn->timeline = node->m.start.timeline;
	txn->xid = joint ? node->m.next_xid++ : 0;
	sim_trace(node->cluster->w->oracle, "node %u: transaction %u, xid %u, seq %u", node->number, node->cluster->ntxns,
			  (unsigned) txn->xid, (unsigned) node->m.st->seq + 1);
	return txn;
}

/* ---- messages ---- */

/* Choose a live queue. Queue 1 always is. */
QcQueue *
work_any_queue(Node *node)
{
	for (;;)
	{
		QcQueue    *queue = qc_queue_by_id(node->m.st, 1 + sim_below(node->cluster->w, CLUSTER_QUEUES - 1));

		if (queue != NULL && queue->state == QC_QUEUE_LIVE)
			return queue;
	}
}

/* Stage a push of the newest transaction. Large messages bypass the ring and fill log files. */
static void
work_stage_push(Node *node, ClusterTxn *txn, uint64_t queue)
{
	SimWorld   *w = node->cluster->w;
	uint8_t		count = (uint8_t) (1 + sim_below(w, 2));
	size_t		size = sim_chance(w, w->config.large) ? 4000 : 16;

	stage_push(CLUSTER_PARTITION(queue), qc_log_of_queue(node->m.st->shards, queue),
			   10 * node->cluster->ntxns + txn->pushes[queue], count, size);
	txn->pushes[queue] += count;
	w->totals.messages += count;
}

/* Stage one message with this number, and with the fields that the caller has set. */
static QcOp *
work_stage_one(Node *node, uint64_t queue, uint32_t number, QcMessage message)
{
	char		text[16];
	uint8_t    *hash = stage_alloc(NULL, QC_HASH_SIZE);
	QcWriter	w;

	message.data = (const uint8_t *) text;
	message.data_len = (uint32_t) snprintf(text, sizeof(text), "%u.", number);
	qc_writer_init(&w, stage_alloc(NULL, (size_t) qc_frame_size(&message)), (size_t) qc_frame_size(&message));
	qc_frame_put(&w, &message);
	qc_frame_hash(&message, hash);
	staged[nstaged] = (QcOp)
	{
		.kind = QC_OP_PUSH, .partition = CLUSTER_PARTITION(queue), .log = qc_log_of_queue(node->m.st->shards, queue),
		.count = 1, .frames = w.buf, .frames_len = w.len, .hashes = hash, .dedup = message.dedup_len > 0
	};
	return &staged[nstaged++];
}

/*
 * Lock a twin, and stage its removal (C19), or its withdrawal if it is leased (C21). Returns false unless it is unclaimed, in a queue
 * that travels. A ClusterTxn names one position, so the transaction must not answer too.
 */
static bool
work_stage_replace(Node *node, ClusterTxn *txn, const QcQueue *queue, const QcDedupTwin *twin)
{
	QcState    *st = node->m.st;
	QcFinishItem item = {.partition = twin->cell.partition, .first = twin->cell.position, .count = 1};
	ClusterLocker *locker = lock_choose_locker(node, true);
	QcHolders	found;
	bool		leased;

	if (twin->verdict != QC_DEDUP_TAKEN || txn->acks != 0 || !qc_queue_travels(st, queue) || locker == NULL || node->cluster->w->config.no_deletes)
		return false;
	qc_finish_holders(st, qc_partition_by_id(st, item.partition), item.first, &found);
	if (!found.unfinished || !lock_take(node, locker, queue->id, item.first))
		return false;
	leased = found.holders[0].flight != NULL && found.holders[0].flight->lease != 0;
	node_trace(node, leased ? "withdraws a twin" : "replaces a twin");
	if (txn->xid == 0)
		txn->xid = node->m.next_xid++;
	txn->removes = queue->id;
	txn->position = item.first;
	txn->locker = locker;
	locker->committing = true;
	if (leased)
		stage_effect(QC_EFFECT_WITHDRAW, &(QcWithdraw) {queue->id}, &(QcWithdrawItem) {item.partition, item.first, 1, 0}, sizeof(QcWithdrawItem), 1);
	else
		stage_effect(QC_EFFECT_FINISH, &(QcFinish) {.group = QC_NO_GROUP}, &item, sizeof(item), 1);
	return true;
}

/* Keep a crash from taking the end of a twin and leaving the staged push, as xact_choose_xid does (C19). */
static void
work_rest_on_twins_end(Node *node, ClusterTxn *txn)
{
	QcState    *st = node->m.st;
	bool		in_wal;

	if (!CLUSTER_UNTIL_DONE(txn->dedup_queue))
		return;
	if (txn->xid == 0 && node->m.visible_lsn > node->flushed && !QC_MUTATED(QC_MUTANT_TWINS_END_UNDECIDED))
		txn->xid = node->m.next_xid++;
	in_wal = txn->xid != 0;
	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
		in_wal |= (txn->pushes[id] > 0 || txn->acks == id) && qc_queue_travels(st, qc_queue_by_id(st, id));
	if (in_wal && !qc_queue_travels(st, qc_queue_by_id(st, txn->dedup_queue)) &&
		node->m.visible_loose > qc_ring_durable(node->m.ring) && !QC_MUTATED(QC_MUTANT_TWINS_END_LOOSE))
		(void) node_flush(node);
}

/*
 * Stage a transaction's first push, with the dedup id of `earlier` (of any timeline) or else a new one. Nothing is pushed if
 * there is a twin that cannot be replaced.
 */
static void
work_stage_dedup(Node *node, ClusterTxn *txn, const ClusterTxn *earlier)
{
	Cluster    *cluster = node->cluster;
	bool		again = earlier->dedup != 0;
	const QcQueue *queue = again ? qc_queue_by_id(node->m.st, earlier->dedup_queue) : work_any_queue(node);
	uint32_t	id = again ? earlier->dedup : cluster->ntxns;
	QcMessage	message = {0};
	QcDedupTwin twin;

	if (queue == NULL || queue->state != QC_QUEUE_LIVE || !node_find_twin(node, queue->id, id, &twin))
		return;
	cluster->w->totals.twins += twin.verdict != QC_DEDUP_VOID;
	if (twin.verdict != QC_DEDUP_VOID && !work_stage_replace(node, txn, queue, &twin))
		return;
	txn->dedup = id;
	txn->dedup_queue = queue->id;
	txn->dedup_position = qc_partition_by_id(node->m.st, CLUSTER_PARTITION(queue->id))->next;
	txn->pushes[queue->id] = 1;
	sim_dedup_put(&message, &txn->dedup, cluster->w->now, cluster->ntxns);
	(void) work_stage_one(node, queue->id, 10 * cluster->ntxns, message);
}

/* Choose a lease that has a message to answer, or NULL. With `whole`, no commit may be answering it. */
static QcLease *
work_any_lease(Node *node, bool whole)
{
	QcState    *st = node->m.st;

	for (QcLease *lease = QC_AT(st, QcLease, st->leases.head); lease != NULL; lease = QC_AT(st, QcLease, lease->all.next))
		if (lease->committed && !qc_lease_gone(st, lease) && first_unanswered(st, lease) != NULL && !(whole && is_answered(st, lease, NULL)) &&
			sim_chance(node->cluster->w, 60))
			return lease;
	return NULL;
}

/* Stage a dead letter of the default group with this effect, whose partition and cause are filled in here. */
static void
work_stage_letter(Node *node, uint64_t queue, QcDead dead)
{
	QcMessage	letter = {.flags = QC_FRAME_DEAD | QC_FRAME_ROUTE, .origin = dead.position, .deliveries = dead.attempt, .cause = QC_DEAD_REJECTED};
	QcOp	   *op = work_stage_one(node, queue, 10 * node->cluster->ntxns + CLUSTER_LETTER, letter);

	op->kind = QC_OP_DEAD;
	op->partition = CLUSTER_SIDE(queue);
	op->dead = dead;
	op->dead.partition = CLUSTER_PARTITION(queue);
	op->dead.cause = QC_DEAD_REJECTED | QC_DEAD_IN_FRAME;
}

/* Stage the acknowledgement or rejection of a lease's first unanswered message, after making its push durable (C14). */
static void
work_stage_ack(Node *node, ClusterTxn *txn, const QcLease *lease)
{
	const QcQueue *queue = QC_AT(node->m.st, QcQueue, lease->queue);
	QcAck		ack = {.lease = lease->id, .group = QC_DEFAULT_GROUP};
	QcAckItem	item = {.partition = CLUSTER_PARTITION(queue->id), .count = 1};
	const QcFlight *flight = first_unanswered(node->m.st, lease);

	/* A copy flushes later, once it has its seq. */
	if (txn->xid == 0 && !txn->copies)
		wal_flush(node, node->m.visible_lsn);
	if (!qc_queue_travels(node->m.st, queue))
		(void) node_flush(node);
	node->cluster->w->totals.beside += is_answered(node->m.st, lease, NULL);
	txn->acks = queue->id;
	txn->position = item.first = flight->position;
	txn->rejects = queue->state == QC_QUEUE_LIVE && qc_partition_by_id(node->m.st, CLUSTER_SIDE(queue->id)) != NULL &&
		(txn->copies || sim_chance(node->cluster->w, 60));
	if (txn->rejects)
		work_stage_letter(node, queue->id, (QcDead) {.lease = lease->id, .group = QC_DEFAULT_GROUP, .position = item.first, .attempt = flight->attempt});
	else
		stage_effect(QC_EFFECT_ACK, &ack, &item, sizeof(item), 1);
}

/* Stage the raise of a queue's counter of message numbers. */
static void
work_stage_number(Node *node, ClusterTxn *txn)
{
	QcNumber	number = {.queue = work_any_queue(node)->id, .last = node->cluster->ntxns};

	txn->numbers = number.queue;
	stage_effect(QC_EFFECT_NUMBER, &number, NULL, 0, 0);
	work_stage_push(node, txn, number.queue);
}

/* Log a transaction that pushes, acknowledges or both. It may stay undecided for a while. */
static void
work_transaction(Node *node)
{
	SimWorld   *w = node->cluster->w;
	uint64_t	slot = sim_below(w, CLUSTER_OPEN);
	const QcLease *lease;
	ClusterTxn *txn;

	work_finish_slot(node, slot);
	txn = work_begin(node, sim_chance(w, w->config.joint));
	lease = work_any_lease(node, false);
	if (lease != NULL && !qc_claimed(node->m.st, CLUSTER_PARTITION(QC_AT(node->m.st, QcQueue, lease->queue)->id),
									 first_unanswered(node->m.st, lease)->position))
		work_stage_ack(node, txn, lease);
	if (sim_chance(w, w->config.dedup))
		work_stage_dedup(node, txn, sim_chance(w, 70) ? &node->cluster->txns[1 + sim_below(w, node->cluster->ntxns)] : txn);
	if (sim_chance(w, 20))
		work_stage_number(node, txn);
	while (nstaged == 0 || (nstaged < 3 && sim_chance(w, w->config.several)))
		work_stage_push(node, txn, work_any_queue(node)->id);
	work_rest_on_twins_end(node, txn);
	if (work_log(node, txn))
		node->m.committing[slot] = node->cluster->ntxns;
	if (sim_chance(w, 60))
		work_finish_slot(node, slot);
}

/* Return the transaction that has pushed a lease's first message, if an answer can free its dedup id now. */
static const ClusterTxn *
work_find_pusher(Node *node, const QcLease *lease)
{
	const Cluster *cluster = node->cluster;
	QcState    *st = node->m.st;
	uint64_t	queue = QC_AT(st, QcQueue, lease->queue)->id;
	uint64_t	position = QC_AT(st, QcFlight, lease->flights.head)->position;

	if (!CLUSTER_UNTIL_DONE(queue) || qc_claimed(st, CLUSTER_PARTITION(queue), position))
		return NULL;
	for (uint32_t i = cluster->ntxns; i > 0; i--)
		if (cluster->txns[i].dedup_queue == queue && cluster->txns[i].dedup_position == position)
			return &cluster->txns[i];
	return NULL;
}

/* Answer a message and push its dedup id again, in two asynchronous commits. Returns false if no message lends itself. */
bool
work_push_again(Node *node)
{
	SimWorld   *w = node->cluster->w;
	const QcLease *lease = work_any_lease(node, true);
	const ClusterTxn *earlier = lease == NULL ? NULL : work_find_pusher(node, lease);
	ClusterTxn *txn;

	if (earlier == NULL)
		return false;
	txn = work_begin(node, sim_chance(w, 50));
	work_stage_ack(node, txn, lease);
	if (!work_log(node, txn))
		return false;
	work_end(node, txn, true, false);
	txn = work_begin(node, sim_chance(w, 30));
	work_stage_dedup(node, txn, earlier);
	if (nstaged == 0 || sim_chance(w, 30))
		work_stage_push(node, txn, 1);
	work_rest_on_twins_end(node, txn);
	if (work_log(node, txn))
		work_end(node, txn, true, false);
	return node_alive(node);
}

/* Commit a joint push asynchronously, pop, and let a popped message die outside any transaction. Returns false if none dies. */
bool
work_push_and_die(Node *node)
{
	QcState    *st = node->m.st;
	QcQueue    *queue = work_any_queue(node);
	const QcLease *lease;
	ClusterTxn *txn;

	if (!qc_queue_travels(st, queue) || qc_partition_by_id(st, CLUSTER_SIDE(queue->id)) == NULL)
		return false;
	txn = work_begin(node, true);
	work_stage_push(node, txn, queue->id);
	if (!work_log(node, txn))
		return false;
	work_end(node, txn, true, false);

	/* Older messages come first, so it takes a few pops to reach the new ones. */
	for (int i = 0; i < 4 && node_alive(node); i++)
		work_pop(node, queue, NULL);
	lease = QC_AT(st, QcLease, st->leases.tail);

	/*
	 * The pops may have found nothing, and the newest lease is then another one, which may be in
	 * use.
	 */
	if (!node_alive(node) || lease == NULL || QC_AT(st, QcQueue, lease->queue) != queue || !lease->committed ||
		qc_lease_gone(st, lease) || is_answered(st, lease, NULL) || first_unanswered(st, lease) == NULL ||
		qc_claimed(st, CLUSTER_PARTITION(queue->id), first_unanswered(st, lease)->position))
		return false;
	node_trace(node, "lets a message die");
	txn = work_begin(node, false);
	txn->copies = true;
	work_stage_ack(node, txn, lease);
	return work_log(node, txn);
}

/* Log a transaction that deletes or reschedules one of its locked messages, or makes it a dead letter. It stays undecided. */
static void
work_delete(Node *node)
{
	SimWorld   *w = node->cluster->w;
	QcState    *st = node->m.st;
	uint64_t	slot = sim_below(w, CLUSTER_OPEN);
	ClusterLocker *locker;
	const ClusterLock *lock;
	const QcQueue *queue;
	QcPartition *partition;
	uint64_t	fetch;
	QcFinish	finish = {.group = sim_chance(w, 50) ? QC_NO_GROUP : QC_DEFAULT_GROUP};
	QcFinishItem item = {.count = 1};
	ClusterTxn *txn;

	work_finish_slot(node, slot);
	locker = lock_choose_locker(node, false);
	if (locker != NULL && locker->nlocks == 0)
		lock_take_some(node, locker, work_any_queue(node)->id);
	if (!node_alive(node) || locker == NULL || locker->nlocks == 0)
		return;
	lock = &locker->locks[sim_below(w, locker->nlocks)];
	queue = qc_queue_by_id(st, lock->queue);
	if (!qc_queue_travels(st, queue))
		return;
	partition = qc_partition_by_id(st, item.partition = CLUSTER_PARTITION(queue->id));
	fetch = QC_AT(st, QcCursor, partition->cursors)->fetch;
	item.first = lock->position;
	txn = work_begin(node, true);
	txn->position = item.first;
	if (finish.group == QC_NO_GROUP)
	{
		txn->removes = queue->id;
		txn->keeps_id = node->cluster->ntxns % 2 == 0;
		finish.copied = txn->keeps_id ? QC_FINISH_KEEPS_IDS : 0;
	}
	else if (sim_chance(w, 50))
	{
		txn->acks = queue->id;
		txn->rejects = queue->state == QC_QUEUE_LIVE && qc_partition_by_id(st, CLUSTER_SIDE(queue->id)) != NULL && item.first % 2 == 0;
		finish.copied = txn->rejects ? QC_FINISH_DEAD : 0;
		if (txn->rejects)
			work_stage_letter(node, queue->id, (QcDead) {.group = QC_NO_GROUP, .position = item.first});
	}
	else
	{
		txn->defers = queue->id;

		/* One is a pause, and the other the last time that 1.11 could log. */
		finish.due = item.first % 2 == 0 ? QC_STORED_NEVER : INT64_MAX;
	}
	txn->locker = locker;
	locker->committing = true;
	qc_claim_find(st, item.partition, item.first, 1)->committing = true;
	if (finish.group != QC_NO_GROUP && item.first >= fetch)
	{
		stage_effect(QC_EFFECT_OFFER, &(QcOffer) {item.partition, finish.group, fetch, (uint32_t) (item.first + 1 - fetch)}, NULL, 0, 0);
		stage_needs((uint32_t) (item.first + 1 - fetch), 0);
	}
	stage_effect(QC_EFFECT_FINISH, &finish, &item, sizeof(item), 1);
	if (work_log(node, txn))
		node->m.committing[slot] = node->cluster->ntxns;
}

/* Log a transaction that redrives a letter, and may stay undecided. A queue gets its dead side queue first. */
static void
work_redrive(Node *node)
{
	SimWorld   *w = node->cluster->w;
	QcState    *st = node->m.st;
	uint64_t	slot = sim_below(w, CLUSTER_OPEN);
	const QcQueue *queue;
	const QcPartition *side;
	QcRedriveItem item = {.count = 1};
	uint64_t	end;
	ClusterTxn *txn;

	work_finish_slot(node, slot);
	queue = work_any_queue(node);
	if (!node_alive(node) || !qc_queue_travels(st, queue))
		return;
	side = qc_partition_by_id(st, CLUSTER_SIDE(queue->id));
	if (side == NULL)
	{
		QcPartitionCreate create = {CLUSTER_SIDE(queue->id), queue->id, QC_SIDE_DEAD, QC_DEFAULT_GROUP, {(const uint8_t *) "*", 1}};

		(void) work_log_effect(node, QC_EFFECT_PARTITION_CREATE, &create);
	}
	if (side == NULL || !qc_letters_next(st, side, sim_below(w, side->next + 1), &item.first, &end))
		return;
	for (uint32_t i = 0; i < CLUSTER_OPEN; i++)
		if (node->cluster->txns[node->m.committing[i]].redrives == queue->id)
			return;
	txn = work_begin(node, sim_chance(w, w->config.joint));
	if (txn->xid == 0)
		wal_flush(node, node->m.visible_lsn);
	txn->redrives = queue->id;
	txn->position = item.first;
	txn->pushes[queue->id] = 1;
	work_stage_one(node, queue->id, 10 * node->cluster->ntxns, (QcMessage) {0})->moved = true;
	stage_effect(QC_EFFECT_REDRIVE, &(QcRedrive) {side->id}, &item, sizeof(item), 1);
	w->totals.redrives++;
	if (work_log(node, txn))
		node->m.committing[slot] = node->cluster->ntxns;
}

/* Commit a push into queue 1, which always travels once the server replicates. */
void
work_push_alone(Node *node)
{
	ClusterTxn *txn = work_begin(node, false);

	work_stage_push(node, txn, 1);
	if (work_log(node, txn))
		work_finish(node, txn, true);
}

/* Commit a push into queue 3, which never travels. `waits` makes the commit synchronous. */
void
work_push_local(Node *node, bool joint, bool waits)
{
	ClusterTxn *txn = work_begin(node, joint);

	work_stage_push(node, txn, 3);
	if (work_log(node, txn))
		work_end(node, txn, true, waits);
}

/* Commit a push into queue 1 asynchronously, and sync the logs but not the WAL. */
void
work_push_to_log(Node *node)
{
	ClusterTxn *txn = work_begin(node, false);

	work_stage_push(node, txn, 1);
	if (work_log(node, txn))
		work_end(node, txn, true, false);
	(void) node_flush(node);
}

/* Let retention raise the start of the local queues to their first lock. The same entry leaves the others as they are, and so it travels. */
void
work_retain(Node *node)
{
	QcState    *st = node->m.st;

	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
	{
		const QcQueue *queue = qc_queue_by_id(st, id);
		const QcPartition *partition = qc_partition_by_id(st, CLUSTER_PARTITION(id));
		QcWatermarkItem item = {.partition = CLUSTER_PARTITION(id)};
		const QcClaim *locked;

		if (queue == NULL || queue->state != QC_QUEUE_LIVE)
			continue;
		item.start = qc_queue_travels(st, queue) ? partition->start : partition->stable;
		locked = qc_claim_find(st, item.partition, 0, item.start);
		if (locked != NULL)
			item.start = locked->first;
		stage_effect(QC_EFFECT_WATERMARK, &(QcWatermark) {id}, &item, sizeof(item), 1);
	}
	node_trace(node, "lets retention run");
	node->cluster->retained = node->cluster->ntxns;
	(void) work_log(node, NULL);
}

/* Commit the operations that the caller has staged. The oracle knows nothing of them. */
void
work_commit_staged(Node *node)
{
	ClusterTxn *txn = work_begin(node, true);

	if (work_log(node, txn))
		work_finish(node, txn, true);
}

/* Log an offer, which lets pops get past a locked message (C20). */
static bool
work_offer(Node *node, const QcOffer *offer)
{
	node_trace(node, "offers messages");
	if (QC_MUTATED(QC_MUTANT_OFFER_UNLOGGED))
		return qc_finish_offer(node->m.st, offer, false);
	stage_effect(QC_EFFECT_OFFER, offer, NULL, 0, 0);
	stage_needs(offer->count, 0);
	return work_log(node, NULL);
}

/* Deliver some messages, in the transaction of `own` unless that is NULL. A few pops never commit, so that a start has leases to release. */
void
work_pop(Node *node, QcQueue *queue, const ClusterLocker *own)
{
	SimWorld   *w = node->cluster->w;
	QcPopRequest request = {.queue = queue, .batch = 2, .max_partitions = 1};
	QcDeliver	deliver = {sim_below(w, INT64_MAX) | 1, request.queue->id, QC_DEFAULT_GROUP, 60 * QC_SECOND};
	QcPopCommit commit = {deliver.lease};
	QcDeliverItem item;
	QcRun		run;
	QcOffer		offer;

	request.group = qc_group_by_id(node->m.st, request.queue, QC_DEFAULT_GROUP);
	while (!lock_choose(node, request, own, &run, &offer))
		if (offer.count == 0 || !work_offer(node, &offer))
			return;
	node_trace(node, "pops");
	if (node_alive(node) && group_is_paused(node, queue->id))
		(void) sim_world_fail(w, "node %u, queue %u: a paused group gets messages", node->number, (unsigned) queue->id);
	item = (QcDeliverItem) {run.partition, run.first, run.count, run.attempt, 0};
	stage_effect(QC_EFFECT_DELIVER, &deliver, &item, sizeof(item), 1);
	stage_needs(run.count, 1);
	if (work_log(node, NULL) && sim_chance(w, 90))
		(void) work_log_effect(node, QC_EFFECT_POP_COMMIT, &commit);
}

/* Let a transaction lock messages, or give its locks up, or let a pop meet them. */
static void
work_lock(Node *node)
{
	SimWorld   *w = node->cluster->w;
	ClusterLocker *locker = lock_choose_locker(node, false);
	uint64_t	lot = sim_below(w, 100);

	if (locker == NULL)
		return;
	lock_cordon(node, lot % 8 == 0 ? work_any_queue(node)->id : 0);
	if (locker->nlocks == 0 || lot < 25)
		lock_take_some(node, locker, work_any_queue(node)->id);
	else if (lot < 70)
		work_pop(node, qc_queue_by_id(node->m.st, locker->locks[sim_below(w, locker->nlocks)].queue), lot < 35 ? locker : NULL);
	else
		lock_release(node, locker, locker->saved > 0);
}

/* Pop a retry, and release it with a delay. All servers must then agree that it is postponed, although it has failed (C11). */
static void
work_postpone(Node *node, QcQueue *queue)
{
	QcState    *st = node->m.st;
	QcNack		nack = {.delay_us = QC_DAY, .spared = QC_NACK_POSTPONES};
	QcNackItem	item = {.partition = CLUSTER_PARTITION(queue->id), .count = QC_NACK_REST};
	const QcLease *lease;
	const QcFlight *first;

	work_pop(node, queue, NULL);
	lease = QC_AT(st, QcLease, st->leases.tail);

	/* The pop may have found nothing, and the newest lease is then another one. */
	if (lease == NULL || QC_AT(st, QcQueue, lease->queue) != queue || !lease->committed || qc_lease_gone(st, lease))
		return;
	first = QC_AT(st, QcFlight, lease->flights.head);
	if (first == NULL || !qc_flight_failed_before(first) || is_answered(st, lease, NULL) || !reason_may_nack(node, lease))
		return;
	node_trace(node, "postpones a lease");
	nack.lease = lease->id;
	item.first = first->position;
	stage_effect(QC_EFFECT_NACK, &nack, &item, sizeof(item), 1);
	(void) work_log(node, NULL);
}

/* Let a lease expire. In "cluster-sync" its consumer mostly nacks it instead. */
static void
work_release(Node *node)
{
	const QcLease *lease = work_any_lease(node, true);
	QcRelease	release = {.reason = QC_RELEASE_EXPIRED};

	if (lease == NULL)
		return;
	if (node->cluster->sync && reason_may_nack(node, lease) && sim_chance(node->cluster->w, 70))
	{
		QcQueue    *queue = QC_AT(node->m.st, QcQueue, lease->queue);

		node_trace(node, "nacks a lease");
		reason_nack(node, work_begin(node, false), lease);
		if (sim_chance(node->cluster->w, 40))
			work_postpone(node, queue);
		return;
	}
	node_trace(node, "releases a lease");
	release.lease = lease->id;
	release.messages = lease->nflights;
	(void) work_log_effect(node, QC_EFFECT_RELEASE, &release);
}

/* ---- definitions ---- */

/* Encode a queue's options, in memory that lasts until the entry is logged. */
static QcStr
work_options(uint64_t queue, int64_t replication)
{
	QcOptions	options = {.set = 1u << QC_OPT_REPLICATION | 1u << QC_OPT_DEDUP_UNTIL | 1u << QC_OPT_ORDERED | 1u << QC_OPT_RETRY_IN_HALVES};
	QcWriter	w;

	options.value[QC_OPT_REPLICATION] = replication;
	options.value[QC_OPT_ORDERED] = CLUSTER_ORDERED(queue);
	options.value[QC_OPT_RETRY_IN_HALVES] = queue % 3 == 0;
	options.value[QC_OPT_DEDUP_UNTIL] = CLUSTER_UNTIL_DONE(queue) ? QC_DEDUP_UNTIL_DONE : QC_DEDUP_UNTIL_WINDOW;
	qc_writer_init(&w, stage_alloc(NULL, QC_OPTIONS_ENCODED_MAX), QC_OPTIONS_ENCODED_MAX);
	qc_options_put(&w, &options);
	return (QcStr) {w.buf, (uint16_t) w.len};
}

static QcStr
work_name(uint64_t queue)
{
	return (QcStr) {(const uint8_t *) "0123456789" + queue, 1};
}

/* Create a queue and push into it, in one entry. Other timelines may use the same id. */
static void
work_create(Node *node, int64_t replication, bool surely)
{
	QcState    *st = node->m.st;
	uint64_t	id = st->next_queue_id;
	QcQueueCreate create = {.queue = id, .database = 5, .owner = 10, .log = qc_log_of_queue(st->shards, id),
		.default_partition = CLUSTER_PARTITION(id), .name = work_name(id)};
	ClusterTxn *txn;

	if (id >= CLUSTER_QUEUES)
		return;
	if (qc_log_by_id(st, create.log) == NULL &&
		node_ok(node, qc_log_create_files(&node->files, create.log, QC_FIRST_FILE_SIZE, &node->err), "create a log"))
		(void) qc_log_add(st, create.log, 1, QC_FILE_HEADER_SIZE, QC_FIRST_FILE_SIZE, false);
	node_trace(node, "creates a queue");
	txn = work_begin(node, true);
	txn->creates = id;
	txn->localizes = replication == QC_REPLICATION_NONE ? id : 0;
	create.options = work_options(id, replication);
	stage_effect(QC_EFFECT_QUEUE_CREATE, &create, NULL, 0, 0);
	work_stage_push(node, txn, id);
	if (work_log(node, txn))
		work_finish(node, txn, surely);
}

/* Commit a transaction whose entry is ordered, and log its decision (C11). */
static void
work_commit_ordered(Node *node, ClusterTxn *txn)
{
	QcDecision	decision = {txn->timeline};
	QcDecisionItem item = {.seq = txn->seq, .committed = 1};

	work_insert_commit(node, txn);
	work_await(node, txn);
	item.lsn = node->m.visible_lsn;
	stage_effect(QC_EFFECT_DECISION, &decision, &item, sizeof(item), 1);
	if (work_log(node, NULL))
		(void) node_flush(node);
}

/* Stop a queue from travelling. */
static void
work_localize(Node *node, uint64_t queue)
{
	ClusterTxn *txn = work_begin(node, true);
	QcQueueAlter alter = {queue, 10, 0, work_name(queue), work_options(queue, QC_REPLICATION_NONE)};

	node_trace(node, "alters a queue");
	txn->localizes = queue;
	stage_effect(QC_EFFECT_QUEUE_ALTER, &alter, NULL, 0, 0);
	if (work_log(node, txn))
		work_commit_ordered(node, txn);
}

/* Pause, resume or limit a group. A checkpoint may come before the transaction commits or rolls back. */
static void
work_define_group(Node *node)
{
	SimWorld   *w = node->cluster->w;
	ClusterTxn *txn = work_begin(node, true);

	node_trace(node, "alters a group");
	group_stage_definition(node, txn, work_any_queue(node)->id);
	if (!work_log(node, txn))
		return;
	if (sim_chance(w, 20))
		node_checkpoint(node);
	if (!node_alive(node))
		return;
	if (sim_chance(w, w->config.rollback))
		work_end(node, txn, false, false);
	else
		work_commit_ordered(node, txn);
}

/* Create, alter or drop a queue. A drop waits for the transactions that may use it. */
static void
work_define(Node *node)
{
	SimWorld   *w = node->cluster->w;
	const QcQueue *queue = work_any_queue(node);
	QcQueueDrop drop = {queue->id};
	ClusterTxn *txn;

	if (queue->id == 1 || queue->id == 3)
		work_create(node, (int64_t) sim_below(w, 3), false);
	else if (qc_queue_travels(node->m.st, queue) && sim_chance(w, 60))
		work_localize(node, queue->id);
	else
	{
		work_end_all(node);
		node_trace(node, "drops a queue");
		txn = work_begin(node, true);
		txn->drops = drop.queue;
		stage_effect(QC_EFFECT_QUEUE_DROP, &drop, NULL, 0, 0);
		if (work_log(node, txn))
			work_finish(node, txn, false);
	}
}

/* ---- the course of the work ---- */

/* End all transactions, and do the work of a shutdown. */
void
work_quiesce(Node *node)
{
	work_end_all(node);
	work_log_decisions(node);
	work_full_checkpoint(node);
	node_checkpoint(node);
	work_full_checkpoint(node);
}

/* Create the queues 1 (auto), 2 (wal) and 3 (none), and then begin to replicate. */
void
work_set_up(Node *node)
{
	QcReplication begins = {QC_REPLICATION_BEGINS};

	work_create(node, QC_REPLICATION_AUTO, true);
	work_create(node, QC_REPLICATION_WAL, true);
	work_create(node, node->cluster->w->config.all_travel ? QC_REPLICATION_AUTO : QC_REPLICATION_NONE, true);
	if (sim_chance(node->cluster->w, 50))
		work_quiesce(node);
	(void) work_log_effect(node, QC_EFFECT_REPLICATION, &begins);
}

/* Do one random piece of work. */
void
work_step(Node *node)
{
	SimWorld   *w = node->cluster->w;
	uint64_t	lot = sim_below(w, 100);

	w->now += 1000;
	w->monotonic += 1000;
	if (sim_chance(w, w->config.catalog))
		work_define(node);
	else if (sim_chance(w, w->config.redrive / 4))
		work_redrive(node);
	else if (lot < 6 && !w->config.no_deletes)
		work_delete(node);
	else if (lot < 40)
		work_transaction(node);
	else if (lot < 42)
		work_define_group(node);
	else if (lot < 54)
		work_pop(node, work_any_queue(node), NULL);
	else if (lot < 57)
		work_release(node);
	else if (lot < 62)
		work_finish_all(node);
	else if (lot < 68)
		work_log_decisions(node);
	else if (lot < 70)
		work_prolong_term(node, /* flush */ lot == 69);
	else if (lot < 80)
		work_guard(node);
	else if (lot < 86)
		work_pg_checkpoint(node);
	else if (lot < 90)
		node_checkpoint(node);
	else if (lot < 97)
		(void) node_flush(node);
	else
		wal_flush(node, node->end);
	if (node_alive(node) && sim_chance(w, w->config.dedup / 3))
		(void) node_ok(node, work_runs(node, qc_runs_work), "maintain its dedup ids");
	if (node_alive(node) && sim_chance(w, 20))
		work_lock(node);
	lock_check(node);
	check_digest(node, node->end);
}
