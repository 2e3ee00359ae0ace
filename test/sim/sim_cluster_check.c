/*
 * sim_cluster_check.c
 *		The oracle of a simulated cluster (sim_cluster.h).
 *
 * A node's WAL says which transactions have committed: a joint one by its commit record, which stands
 * for its rows, and any other by its entry. A primary must show exactly their work in the queues that
 * travel, once and in order. So rows and messages agree, and a failover loses one suffix of both.
 * The same goes for dead letters, and a dedup id is taken exactly if its message is shown or its delete keeps the id,
 * and, with dedup_until = done, unfinished. So no two such messages may share an id (C19).
 * Queues that do not travel hold only the work of the primary's own timeline. A base backup may lack
 * some of that work, but none that its WAL carries.
 */
#include "sim_cluster.h"

#include "core/apply/apply.h"
#include "core/delivery/digest.h"
#include "core/delivery/flight.h"
#include "core/delivery/letters.h"
#include "core/delivery/purge.h"
#include "core/read/read.h"
#include "core/state/index.h"
#include "core/state/range.h"
#include "core/state/travel.h"
#include "sim_random.h"
#include "in_one_go.h"

/* The outcome that a node's WAL implies. */
typedef struct Expected
{
	bool		committed[CLUSTER_TXNS];
	bool		exists[CLUSTER_QUEUES];
	uint32_t	local_since[CLUSTER_QUEUES];	/* the timeline on which it became "none", or 0 */
} Expected;

/* Fail the run, unless the node has died and its state no longer matters. */
static void
check_that(Node *node, bool holds, const char *complaint, uint64_t queue, uint64_t number)
{
	if (!holds && node_alive(node))
		(void) sim_world_fail(node->cluster->w, "node %u, queue %u: %s %u", node->number, (unsigned) queue, complaint, (unsigned) number);
}

static QcQueue *
check_live_queue(Node *node, uint64_t id)
{
	QcQueue    *queue = qc_queue_by_id(node->m.st, id);

	return queue != NULL && queue->state == QC_QUEUE_LIVE ? queue : NULL;
}

/* All nodes that have applied the entries up to lsn, and have none undecided, must have one digest. */
void
check_digest(Node *node, uint64_t lsn)
{
	QcState    *st = node->m.st;
	uint64_t	sum = 1;

	if (!node_alive(node))
		return;
	while (lsn > 0 && (node->wal[lsn]->kind == QC_WAL_BARRIER || !node->wal[lsn]->decoded.replicated))
		lsn--;
	if (lsn == 0 || st->nunsettled > st->ndecided)
		return;
	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
	{
		const QcQueue *queue = check_live_queue(node, id);

		if (queue != NULL)
			sum = sim_mix(sum + (qc_queue_travels(st, queue) ? qc_queue_digest(st, queue) : id));
	}
	if (node->wal[lsn]->digest == 0)
		node->wal[lsn]->digest = sum;
	if (node->wal[lsn]->digest != sum)
		(void) sim_world_fail(node->cluster->w, "node %u has another digest at entry %u", node->number, (unsigned) node->wal[lsn]->decoded.seq);
}

/*
 * A follower that has folded everything has all entries of its WAL, has used no seq that the WAL does
 * not mention, and has empty local queues. It may lack a barrier that precedes its base backup.
 */
void
check_follower(Node *node)
{
	QcState    *st = node->m.st;
	uint64_t	seq = 0;
	uint64_t	needed = 0;

	for (uint64_t lsn = 1; lsn <= node->m.replayed; lsn++)
	{
		if (!node->wal[lsn]->decoded.replicated || node->wal[lsn]->decoded.seq <= seq)
			continue;
		seq = node->wal[lsn]->decoded.seq;
		if (node->wal[lsn]->kind != QC_WAL_BARRIER || lsn > node->redo)
			needed = seq;
	}
	if (st->seq < needed || st->seq > seq)
		(void) sim_world_fail(node->cluster->w, "node %u stands at entry %u, and its WAL at %u", node->number, (unsigned) st->seq, (unsigned) seq);
	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
	{
		const QcQueue *queue = check_live_queue(node, id);

		if (queue != NULL && !qc_queue_travels(st, queue))
			check_that(node, queue->visible == 0, "a follower has local messages:", id, queue->visible);
	}
	if (st->nunsettled == st->ndecided)
		group_check(node, node->m.replayed);
	lock_check(node);
	check_digest(node, node->m.replayed);
}

/* Read the number of the message at a position from the log. Returns 0 if that fails. */
static uint64_t
check_read(Node *node, QcReadCache *cache, QcPartition *partition, uint64_t position)
{
	QcLocation	location = {0};
	QcRef		hint = 0;
	QcMessage	message;
	int64_t		created_at;
	uint64_t	number = 0;
	QcStatus	status = QC_OK;

	if (!qc_index_find(node->m.st, partition, position, &hint, &location))
		status = qc_read_locate(cache, QC_AT(node->m.st, QcQueue, partition->queue)->log_id, partition->id, position,
								0, 0, &location, &node->err);
	if (status == QC_OK)
		status = qc_read_message(cache, &location, partition->id, position, &message, &created_at, &node->err);
	if (!node_ok(node, status, "read a message") || status != QC_OK)
		return 0;
	for (uint32_t i = 0; message.data[i] != '.'; i++)
		number = 10 * number + message.data[i] - '0';
	return number;
}

/* Has a committed transaction deleted the message for all groups? */
static bool
check_is_removed(const Cluster *cluster, const Expected *expected, uint64_t queue, uint64_t position)
{
	for (uint32_t i = 1; i <= cluster->ntxns; i++)
		if (expected->committed[i] && cluster->txns[i].removes == queue && cluster->txns[i].position == position)
			return true;
	return false;
}

/* Has one of these transactions freed the message's dedup id? */
static bool
check_is_freed(const Cluster *cluster, const Expected *expected, uint64_t queue, uint64_t position)
{
	for (uint32_t i = 1; i <= cluster->ntxns; i++)
	{
		const ClusterTxn *txn = &cluster->txns[i];

		if (expected->committed[i] && txn->removes == queue && txn->position == position && (!txn->keeps_id || CLUSTER_UNTIL_DONE(queue)))
			return true;
	}
	return false;
}

static bool
check_is_finished(QcState *st, QcQueue *queue, QcPartition *partition, uint64_t position)
{
	QcCursor   *cursor = qc_cursor_of(st, partition, qc_group_by_id(st, queue, QC_DEFAULT_GROUP));

	return cursor != NULL && position < cursor->fetch && qc_cursor_flight(st, cursor, position) == NULL;
}

/*
 * A message of a queue that travels is finished exactly if its acknowledgement or delete has committed.
 * Otherwise it waits exactly if its reschedule has, and shows the reason of its last nack.
 */
static void
check_finished(Node *node, const Expected *expected, QcQueue *queue, QcPartition *partition, uint64_t position)
{
	const Cluster *cluster = node->cluster;
	QcState    *st = node->m.st;
	QcCursor   *cursor = qc_cursor_of(st, partition, qc_group_by_id(st, queue, QC_DEFAULT_GROUP));
	const QcFlight *flight = cursor == NULL ? NULL : qc_cursor_flight(st, cursor, position);
	bool		finished = check_is_finished(st, queue, partition, position);
	bool		waits = flight != NULL && flight->state == QC_FLIGHT_WAITING && flight->due >= QC_NEVER - 1;
	bool		acked = false;
	bool		deferred = false;

	for (uint32_t i = 1; i <= cluster->ntxns; i++)
	{
		bool		concerns = expected->committed[i] && cluster->txns[i].position == position;

		acked |= concerns && cluster->txns[i].acks == queue->id;
		deferred |= concerns && cluster->txns[i].defers == queue->id;
	}
	check_that(node, waits == (deferred && !acked), waits ? "a message waits unasked at" : "a rescheduled message does not wait at",
			   queue->id, position);
	check_that(node, finished == acked, acked ? "an acknowledged message is back at" : "an unanswered message is finished at",
			   queue->id, position);
	check_that(node, flight == NULL || reason_is_right(node, expected->committed, queue->id, flight), "a message has the wrong reason at",
			   queue->id, position);
}

/* A queue that travels has the letter of each committed rejection once, unless its redrive has committed. */
static void
check_letters(Node *node, const Expected *expected, QcQueue *queue, QcReadCache *cache)
{
	const Cluster *cluster = node->cluster;
	QcPartition *side = qc_partition_by_id(node->m.st, CLUSTER_SIDE(queue->id));
	QcPartition *origin = qc_partition_by_id(node->m.st, CLUSTER_PARTITION(queue->id));
	uint64_t	letters = 0;
	uint64_t	last = 0;

	for (uint32_t i = 1; i <= cluster->ntxns; i++)
	{
		const ClusterTxn *txn = &cluster->txns[i];

		letters += expected->committed[i] && txn->rejects && txn->acks == queue->id;

		/* A message leaves a gap if its push was lost, but also if it was deleted (C14). */
		if (expected->committed[i] && txn->copies && txn->acks == queue->id && !check_is_removed(cluster, expected, queue->id, txn->position))
			check_that(node, qc_skip_aborted(node->m.st, origin, txn->position) == txn->position, "a letter has outlived the push at",
					   queue->id, txn->position);
		if (!expected->committed[i] || txn->redrives != queue->id)
			continue;
		letters--;
		check_that(node, side != NULL && !qc_letters_has(node->m.st, side, txn->position), "a redriven letter is back at",
				   queue->id, txn->position);
	}
	check_that(node, queue->dead == letters, "its dead letters should be", queue->id, letters);
	for (uint64_t at = 0; side != NULL && at < side->next && node_alive(node); at++)
	{
		uint64_t	number;

		if (!qc_letters_has(node->m.st, side, at))
			continue;
		number = check_read(node, cache, side, at);
		check_that(node, number > last && number % 10 == CLUSTER_LETTER && expected->committed[number / 10] &&
				   cluster->txns[number / 10].acks == queue->id, "it must not show the letter", queue->id, number);
		last = number;
		letters--;
	}
	check_that(node, letters == 0, "letters are missing:", queue->id, letters);
}

/* Look up each dedup id that any timeline has given to the queue. holds[i] says that the first message of transaction i is there. */
static void
check_dedups(Node *node, uint64_t queue, const bool *holds)
{
	const Cluster *cluster = node->cluster;

	for (uint32_t i = 1; i <= cluster->ntxns; i++)
	{
		QcDedupTwin twin;

		if (cluster->txns[i].dedup_queue != queue || !node_find_twin(node, queue, cluster->txns[i].dedup, &twin))
			continue;
		check_that(node, holds[i] == (twin.verdict != QC_DEDUP_VOID && sim_dedup_number(&twin) == i) && twin.verdict != QC_DEDUP_UNSETTLED,
				   holds[i] ? "it has forgotten the dedup id of transaction" : "it must not know the dedup id of transaction", queue, i);
	}
}

/* Read a queue, and compare its messages with the transactions. */
static void
check_queue(Node *node, const Expected *expected, QcQueue *queue)
{
	QcState    *st = node->m.st;
	QcPartition *partition = qc_partition_by_id(st, CLUSTER_PARTITION(queue->id));
	uint32_t	since = expected->local_since[queue->id];
	bool		ragged = node->unpacked && since != 0;
	uint8_t		seen[CLUSTER_TXNS] = {0};
	bool		holds[CLUSTER_TXNS] = {0};
	uint64_t	last = 0;
	QcReadCache cache;

	node_read_init(node, &cache);
	for (uint64_t at = qc_partition_start(st, partition); at < partition->stable; at++)
	{
		bool		removed = check_is_removed(node->cluster, expected, queue->id, at);
		bool		gap = qc_skip_aborted(st, partition, at) != at;
		uint64_t	number;

		if (gap && !removed)
			continue;
		check_that(node, gap == removed, "a deleted message is back at", queue->id, at);
		number = check_read(node, &cache, partition, at);
		check_that(node, number > last, "a message is out of order or repeated:", queue->id, number);
		seen[number / 10]++;
		holds[number / 10] |= number % 10 == 0 && !check_is_freed(node->cluster, expected, queue->id, at) &&
			!(CLUSTER_UNTIL_DONE(queue->id) && check_is_finished(st, queue, partition, at));
		last = number;
		if (since == 0 && !removed)
			check_finished(node, expected, queue, partition, at);
	}
	if (since == 0)
		check_letters(node, expected, queue, &cache);
	qc_read_end(&cache);
	if (!ragged)
		check_dedups(node, queue->id, holds);
	for (uint32_t i = 1; i <= node->cluster->ntxns; i++)
	{
		const ClusterTxn *txn = &node->cluster->txns[i];
		bool		ours = txn->timeline == node->m.start.timeline;
		bool		kept = expected->committed[i] && (ours || since == 0 || since == node->m.start.timeline);

		/* An asynchronous commit without a WAL record may or may not survive a crash. */
		if (txn->xid == 0 && !txn->travels)
			kept = ours && ((txn->told && !ragged) || seen[i] > 0);
		kept |= txn->covered && ours && !ragged;
		if (kept && ragged && i <= node->cluster->retained)
			continue;
		check_that(node, seen[i] == (kept ? txn->pushes[queue->id] : 0),
				   kept ? "it lacks messages of transaction" : "it must not show transaction", queue->id, i);
		check_that(node, !kept || txn->numbers != queue->id || queue->last_number >= i, "it would repeat the number", queue->id, i);
	}
}

/* An epoch begins above every seq that the WAL has announced, or some server could not follow it (L1). */
static void
check_epochs(Node *node)
{
	uint64_t	announced = 0;

	for (uint64_t lsn = 1; lsn <= node->end; lsn++)
	{
		const QcWalEntry *entry = &node->wal[lsn]->decoded;

		if (node->wal[lsn]->kind == QC_WAL_EPOCH)
			check_that(node, entry->seq > announced, "an epoch begins at the used seq", 0, entry->seq);
		if (entry->replicated && entry->seq > announced)
			announced = entry->seq;
	}
}

/* Judge a primary on which no transaction is committing, and whose logs are written out. */
void
check_primary(Node *node)
{
	const Cluster *cluster = node->cluster;
	Expected	expected = {0};

	for (uint64_t lsn = 1; lsn <= node->end; lsn++)
	{
		const ClusterTxn *txn = &cluster->txns[node->wal[lsn]->txn];

		expected.committed[node->wal[lsn]->txn] = expected.exists[txn->creates] = true;
		expected.exists[txn->drops] = false;
		expected.local_since[txn->localizes] = txn->timeline;
	}
	for (uint32_t i = 1; i <= cluster->ntxns && node == cluster->leader; i++)
		check_that(node, expected.committed[i] || !cluster->txns[i].promised, "it has lost the promised transaction", 0, i);
	for (uint64_t id = 1; id < CLUSTER_QUEUES && node_alive(node); id++)
	{
		QcQueue    *queue = check_live_queue(node, id);

		check_that(node, (queue != NULL) == expected.exists[id], "its existence should be", id, expected.exists[id]);
		if (queue != NULL)
			check_queue(node, &expected, queue);
	}
	check_epochs(node);
	group_check(node, node->end);
	lock_check(node);
	check_digest(node, node->end);
}
