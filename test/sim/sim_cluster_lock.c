/*
 * sim_cluster_lock.c
 *		Locks on the messages of a simulated primary, and their oracle (sim_cluster.h).
 *
 * A locker notes what it has locked. The checks use only these notes, never the claims of the core.
 * A crash empties the notes, and a follower has none.
 */
#include "sim_cluster.h"

#include "core/delivery/finish.h"
#include "core/delivery/flight.h"
#include "core/delivery/locked.h"
#include "core/delivery/purge.h"
#include "core/state/cordon.h"
#include "core/state/range.h"

static void
lock_expect(Node *node, bool holds, const char *complaint, uint64_t queue, uint64_t position)
{
	if (!holds && node_alive(node))
		(void) sim_world_fail(node->cluster->w, "node %u, queue %u: %s %u", node->number, (unsigned) queue, complaint, (unsigned) position);
}

/* Return the locker that holds a message, or NULL. */
static const ClusterLocker *
lock_holder(const Node *node, uint64_t queue, uint64_t position)
{
	for (const ClusterLocker *locker = node->m.lockers; locker < node->m.lockers + CLUSTER_LOCKERS; locker++)
		for (uint32_t i = 0; i < locker->nlocks; i++)
			if (locker->locks[i].queue == queue && locker->locks[i].position == position)
				return locker;
	return NULL;
}

static uint32_t
lock_backend(const Node *node, const ClusterLocker *locker)
{
	return (uint32_t) (locker - node->m.lockers) + 1;
}

ClusterLocker *
lock_choose_locker(Node *node, bool idle)
{
	uint64_t	first = sim_below(node->cluster->w, CLUSTER_LOCKERS);

	for (uint64_t i = 0; i < CLUSTER_LOCKERS; i++)
	{
		ClusterLocker *locker = &node->m.lockers[(first + i) % CLUSTER_LOCKERS];

		if (!locker->committing && (!idle || locker->nlocks == 0))
			return locker;
	}
	return NULL;
}

void
lock_cordon(Node *node, uint64_t queue)
{
	const uint64_t scopes[] = {QC_SCOPE_PARTITION + CLUSTER_PARTITION(queue), QC_SCOPE_PARTITIONS + queue, QC_SCOPE_QUEUE + queue};

	if (!node_alive(node))
		return;
	(void) qc_locked_release(node->m.st, &node->m.cordon, 0, UINT32_MAX);
	node->m.cordoned = 0;
	if (queue != 0 &&
		qc_cordon_add(node->m.st, &node->m.cordon, (QcClaimant) {.backend = CLUSTER_LOCKERS + 1}, scopes[sim_below(node->cluster->w, 3)]))
		node->m.cordoned = queue;
}

/* A cordon must stop exactly the lockers that have no lock in its queue. */
static bool
lock_meets_cordon(Node *node, const ClusterLocker *locker, uint64_t queue)
{
	QcState    *st = node->m.st;
	bool		stops = node->m.cordoned == queue;

	for (uint32_t i = 0; i < locker->nlocks; i++)
		stops &= locker->locks[i].queue != queue;
	lock_expect(node, stops == (qc_cordon_find(st, locker->claims, lock_backend(node, locker), qc_partition_by_id(st, CLUSTER_PARTITION(queue))) != NULL),
				"the cordon is wrong about locker", queue, lock_backend(node, locker));
	return stops;
}

bool
lock_take(Node *node, ClusterLocker *locker, uint64_t queue, uint64_t position)
{
	QcState    *st = node->m.st;
	QcClaimant	owner = {.transaction = locker->saved, .backend = lock_backend(node, locker) & 0x7fffffff, .has_xid = locker->saved > 0};
	bool		held = lock_holder(node, queue, position) != NULL;
	const QcFlight *flight;
	QcHolders	found;

	lock_expect(node, held == qc_claimed(st, CLUSTER_PARTITION(queue), position), "the claims are wrong about", queue, position);
	qc_finish_holders(st, qc_partition_by_id(st, CLUSTER_PARTITION(queue)), position, &found);
	flight = found.n == 0 ? NULL : found.holders[0].flight;
	if (held || !node_alive(node) || !found.unfinished || locker->nlocks == CLUSTER_LOCKS || lock_meets_cordon(node, locker, queue) ||
		(flight != NULL && flight->lease != 0 && is_answered(st, QC_AT(st, QcLease, flight->lease), flight)) ||
		qc_claim_add(st, &locker->claims, owner, CLUSTER_PARTITION(queue), position, QC_URGENCY_EMPTIES) == NULL)
		return false;
	sim_trace(node->cluster->w->oracle, "node %u: locker %u locks %u of queue %u", node->number, (unsigned) owner.backend,
			  (unsigned) position, (unsigned) queue);
	locker->locks[locker->nlocks++] = (ClusterLock) {queue, position};
	node->cluster->w->totals.locks++;
	return true;
}

void
lock_take_some(Node *node, ClusterLocker *locker, uint64_t queue)
{
	SimWorld   *w = node->cluster->w;
	const QcPartition *partition = qc_partition_by_id(node->m.st, CLUSTER_PARTITION(queue));
	uint64_t	fetch = QC_AT(node->m.st, QcCursor, partition->cursors)->fetch;
	uint64_t	first = fetch - (fetch < 3 ? fetch : 3) + sim_below(w, 6);

	if (locker->saved == 0 && sim_chance(w, 30))
	{
		locker->saved = locker->nlocks;
		locker->kept = locker->claims;
	}
	for (uint64_t n = 1 + sim_below(w, 3); n > 0; n--)
		(void) lock_take(node, locker, queue, first++);
}

void
lock_release(Node *node, ClusterLocker *locker, bool to_savepoint)
{
	ClusterLocker before = *locker;

	if (!node_alive(node) || locker->nlocks == 0)
		return;
	sim_trace(node->cluster->w->oracle, "node %u: locker %u %s", node->number, lock_backend(node, locker),
			  to_savepoint ? "rolls back to its savepoint" : "ends");
	while (qc_locked_release(node->m.st, &locker->claims, to_savepoint ? before.kept : 0, 1 + (uint32_t) sim_below(node->cluster->w, 4)))
		continue;
	locker->nlocks = to_savepoint ? before.saved : 0;
	locker->saved = 0;
	locker->kept = 0;
	locker->committing = false;
}

/* A locker's own pop leaves out the messages at odd positions, as if it had deleted them. */
static bool
lock_spares(uint64_t partition, uint64_t position, uint64_t group)
{
	(void) partition;
	(void) group;
	return position % 2 == 1;
}

/* A pop takes no locked message, and none behind one in an ordered partition. Otherwise it finds an unlocked one, if any is due. */
static void
lock_check_choice(Node *node, const QcPopRequest *request, const QcRun *run, uint32_t chosen)
{
	QcState    *st = node->m.st;
	uint64_t	queue = request->queue->id;
	const QcPartition *partition = qc_partition_by_id(st, CLUSTER_PARTITION(queue));
	const QcCursor *cursor = QC_AT(st, QcCursor, partition->cursors);

	for (uint64_t at = CLUSTER_ORDERED(queue) || chosen == 0 ? 0 : run->first; chosen > 0 && at < run->first + run->count; at++)
	{
		const ClusterLocker *holder = lock_holder(node, queue, at);

		lock_expect(node, holder == NULL || (lock_backend(node, holder) == request->backend && !lock_spares(partition->id, at, 0)),
					"a pop ignores the lock on", queue, at);
	}
	if (chosen > 0 || CLUSTER_ORDERED(queue) || qc_partition_stale(st, partition) || group_is_paused(node, queue))
		return;
	lock_expect(node, cursor->retry.head == 0, "a pop misses a retry before", queue, cursor->fetch);
	for (uint64_t at = cursor->fetch; at < partition->stable; at = qc_skip_aborted(st, partition, at + 1))
		lock_expect(node, lock_holder(node, queue, at) != NULL, "a pop misses the unlocked message", queue, at);
}

bool
lock_choose(Node *node, QcPopRequest request, const ClusterLocker *own, QcRun *run, QcOffer *offer)
{
	QcObstacle	obstacle = {0};

	request.backend = own == NULL ? 0 : lock_backend(node, own);
	request.spares = lock_spares;
	request.obstacle = &obstacle;
	for (;;)
	{
		uint32_t	nruns;
		uint32_t	chosen = qc_pop_choose(node->m.st, &request, run, 1, &nruns);

		offer->count = 0;
		if (obstacle.cursor == NULL || !qc_locked_pass(node->m.st, &request, &obstacle, offer))
		{
			lock_check_choice(node, &request, run, chosen);
			return chosen > 0;
		}
		node->cluster->w->totals.passes++;
		if (offer->count > 0)
			return false;
	}
}

/* A flight is parked only while it is locked. A stopped cursor stands at a lock, or behind it after the offer of a commit. */
static void
lock_check_cursor(Node *node, uint64_t queue, const QcCursor *cursor)
{
	const QcState *st = node->m.st;
	bool		explained = !cursor->stopped;

	for (uint64_t at = 0; !explained && at <= cursor->fetch; at++)
		explained = lock_holder(node, queue, at) != NULL;
	lock_expect(node, explained, "pops stop at the unlocked message", queue, cursor->fetch);
	for (const QcFlight *flight = QC_AT(st, QcFlight, cursor->flights.head); flight != NULL && cursor->nwaiting > 0;
		 flight = QC_AT(st, QcFlight, flight->of_cursor.next))
		lock_expect(node, !qc_flight_parked(flight) || lock_holder(node, queue, flight->position) != NULL,
					"an unlocked message is parked at", queue, flight->position);
}

void
lock_check(Node *node)
{
	QcState    *st = node->m.st;
	uint32_t	nlocks = 0;

	if (!node_alive(node))
		return;
	for (uint64_t id = 1; id < CLUSTER_QUEUES; id++)
	{
		const QcQueue *queue = qc_queue_by_id(st, id);
		const QcPartition *partition = qc_partition_by_id(st, CLUSTER_PARTITION(id));

		if (queue != NULL && queue->state == QC_QUEUE_LIVE && !qc_partition_stale(st, partition))
			lock_check_cursor(node, id, QC_AT(st, QcCursor, partition->cursors));
	}
	for (const ClusterLocker *locker = node->m.lockers; locker < node->m.lockers + CLUSTER_LOCKERS; locker++)
	{
		for (const ClusterLock *lock = locker->locks; lock < locker->locks + locker->nlocks; lock++, nlocks++)
		{
			QcPartition *partition = qc_partition_by_id(st, CLUSTER_PARTITION(lock->queue));
			QcHolders	found;

			/* A message that was withdrawn goes with its lease, even if it is locked (C17). */
			qc_finish_holders(st, partition, lock->position, &found);
			lock_expect(node, found.unfinished || qc_range_undone(st, partition, lock->position), "a locked message is gone at", lock->queue, lock->position);
		}
	}
	lock_expect(node, (nlocks == 0 && node->m.cordoned == 0) == (st->claims == 0), "the claims disagree with the number of locks,", 0, nlocks);
}
