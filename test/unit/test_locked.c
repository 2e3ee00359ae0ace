/*
 * test_locked.c
 *		Locks on messages (core/state/claim.h), and how pops get past them (core/delivery/locked.h).
 */
#include "portrait.h"
#include "retaining.h"
#include "waiting.h"

#include <stdio.h>
#include <string.h>

#include "core/apply/sweep.h"
#include "core/delivery/flight.h"
#include "core/delivery/locked.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"
#include "core/state/claim.h"
#include "core/state/range.h"
#include "core/state/share.h"
#include "core/state/walk.h"

#define UNORDERED	101
#define ORDERED		300
#define RUNS		64
#define MANY		20000
#define HOLD_STEPS	10000		/* of any one hold, however many messages are locked */

/* The backends. NOBODY holds no lock. */
enum
{
	NOBODY, ANN, BOB, BACKENDS
};

/* One pop. Zeros mean a batch of 100 from any partition, for the default group. */
typedef struct Asked
{
	uint32_t	backend;
	uint64_t	group;
	uint32_t	batch;
	bool		in_order;
	bool		no_memory;
} Asked;

static QcRef chains[BACKENDS];
static uint64_t deleted;		/* the owner's own pops spare the positions in this bit mask */
static uint64_t lease;			/* the newest */
static uint32_t offers;			/* that were logged */
static uint64_t longest;		/* steps of a hold that chose or released */

static void
begin(void)
{
	retaining_begin();
	machine_partition(&m, 1, ORDERED, "p", QC_SIDE_NONE);
	memset(chains, 0, sizeof(chains));
	deleted = lease = longest = offers = 0;
}

static QcGroup *
group_of(uint64_t id)
{
	return qc_group_by_id(m.st, queue_of(1), id);
}

static QcCursor *
cursor_of(uint64_t partition, uint64_t group)
{
	return qc_cursor_of(m.st, partition_of(partition), group_of(group));
}

/* Make a group that has a cursor at the start of the unordered partition. */
static void
add_group(uint64_t id)
{
	uint8_t		name = (uint8_t) ('0' + id);
	QcGroupCreate create = {.group = id, .queue = 1, .start = QC_START_OLDEST, .name = {&name, 1}};

	machine_op_effect(&m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
	machine_op_effect(&m, QC_EFFECT_OFFER, &(QcOffer) {.partition = UNORDERED, .group = id}, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
}

static QcClaim *
claim_in(uint32_t backend, uint32_t transaction, uint64_t partition, uint64_t position)
{
	QcClaimant	owner = {.transaction = transaction, .backend = backend & 0x7fffffff};

	return qc_claim_add(m.st, &chains[backend], owner, partition, position, QC_URGENCY_DELIVERS);
}

static void
lock(uint32_t backend, uint64_t partition, uint64_t first, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		CHECK(claim_in(backend, 1, partition, first + i) != NULL);
}

static void
note_hold(uint64_t began)
{
	longest = m.st->steps - began > longest ? m.st->steps - began : longest;
}

static void
unlock(uint32_t backend)
{
	for (bool more = true; more;)
	{
		uint64_t	began = m.st->steps;

		more = qc_locked_release(m.st, &chains[backend], 0, QC_WALK_SLICE);
		note_hold(began);
	}
}

static bool
spares(uint64_t partition, uint64_t position, uint64_t group)
{
	(void) partition;
	(void) group;
	return position < 64 && (deleted >> position & 1) != 0;
}

/* Choose as the server does, logging the offers that this needs. Returns the number of runs. */
static uint32_t
choose(Asked asked, QcRun *runs)
{
	QcObstacle	obstacle = {.no_memory = asked.no_memory};
	QcPopRequest request = {.queue = queue_of(1), .group = group_of(asked.group), .batch = asked.batch != 0 ? asked.batch : 100,
		.max_partitions = 2, .in_order = asked.in_order, .backend = asked.backend, .spares = spares, .obstacle = &obstacle};
	uint32_t	nruns = 0;

	for (bool again = true; again;)
	{
		uint64_t	began = m.st->steps;
		QcOffer		offer = {0};

		(void) qc_pop_choose(m.st, &request, runs, RUNS, &nruns);
		obstacle.no_memory = asked.no_memory;
		again = obstacle.cursor != NULL && qc_locked_pass(m.st, &request, &obstacle, &offer);
		note_hold(began);
		if (offer.count == 0)
			continue;
		machine_op_effect(&m, QC_EFFECT_OFFER, &offer, NULL, 0, 0);
		(void) machine_log(&m, 0, true, NULL);
		offers++;
	}
	return nruns;
}

/* Pop, and describe the runs, as in "0-2 4 p0". The letter marks the ordered partition, and "#2" a second attempt. */
static const char *
pop_as(Asked asked)
{
	static char text[RUNS * 32];
	QcRun		runs[RUNS];
	QcDeliverItem items[RUNS];
	uint32_t	nruns = choose(asked, runs);
	QcDeliver	deliver = {.lease = lease + 1, .queue = 1, .group = asked.group, .lease_us = 60 * QC_SECOND};
	size_t		len = 0;

	if (nruns == 0)
		return "";
	for (uint32_t i = 0; i < nruns; i++)
	{
		const QcRun *run = &runs[i];

		items[i] = (QcDeliverItem) {run->partition, run->first, run->count, run->attempt, 0};
		len += (size_t) snprintf(text + len, sizeof(text) - len, " %s%u", run->partition == ORDERED ? "p" : "", (unsigned) run->first);
		if (run->count > 1)
			len += (size_t) snprintf(text + len, sizeof(text) - len, "-%u", (unsigned) run->first + run->count - 1);
		if (run->attempt > 1)
			len += (size_t) snprintf(text + len, sizeof(text) - len, "#%u", run->attempt);
	}
	machine_op_effect(&m, QC_EFFECT_DELIVER, &deliver, items, sizeof(items[0]), nruns);
	machine_op_effect(&m, QC_EFFECT_POP_COMMIT, &(QcPopCommit) {++lease}, NULL, 0, 0);
	(void) machine_log(&m, 0, true, NULL);
	CHECK(portrait_counts(m.st));
	return text + 1;
}

static const char *
pop(void)
{
	return pop_as((Asked) {0});
}

/* Give back messages of the newest lease, without a delay. */
static void
nack(uint64_t partition, uint64_t first, uint32_t count)
{
	QcNackItem	item = {.partition = partition, .first = first, .count = count};

	machine_op_effect(&m, QC_EFFECT_NACK, &(QcNack) {.lease = lease}, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
}

/* Commit a delete for all groups. */
static void
commit_delete(uint64_t partition, uint64_t first, uint32_t count)
{
	QcFinishItem item = {.partition = partition, .first = first, .count = count};

	machine_op_effect(&m, QC_EFFECT_FINISH, &(QcFinish) {.group = QC_NO_GROUP}, &item, sizeof(item), 1);
	machine_settle(&m, machine_log(&m, 50, false, NULL), true);
}

/* ---- claims ---- */

static void
test_adjacent_positions_share_a_claim(void)
{
	const QcClaim *claim;

	begin();
	lock(ANN, UNORDERED, 5, 2);
	lock(ANN, UNORDERED, 4, 1);
	lock(BOB, UNORDERED, 7, 1);
	lock(BOB, ORDERED, 0, 1);
	claim = qc_claim_find(m.st, UNORDERED, 0, 100);
	CHECK(claim->first == 4 && claim->count == 3 && claim->next == 0);
	for (uint64_t p = 0; p < 10; p++)
		CHECK_U64(qc_claimed(m.st, UNORDERED, p), p >= 4 && p <= 7);
	CHECK(qc_claim_find(m.st, UNORDERED, 0, 4) == NULL);
	CHECK(qc_claim_find(m.st, UNORDERED, 8, 100) == NULL);
	CHECK(qc_claim_foreign(m.st, UNORDERED, 0, 7, ANN) == NULL);
	CHECK_U64(qc_claim_foreign(m.st, UNORDERED, 0, 8, ANN)->first, 7);
	CHECK(qc_claim_foreign(m.st, UNORDERED, 6, 2, BOB) == claim);
	CHECK_U64(m.st->claimed_partitions, 2);
	unlock(ANN);
	unlock(BOB);
	CHECK_U64(m.st->claims, 0);
	CHECK_U64(m.st->claimed_partitions, 0);
	retaining_end();
}

static void
test_a_savepoint_frees_only_later_locks(void)
{
	QcRef		kept;

	begin();
	machine_push(&m, 1, UNORDERED, 4);
	lock(ANN, UNORDERED, 1, 1);
	kept = chains[ANN];
	CHECK(claim_in(ANN, 2, UNORDERED, 0) != NULL && claim_in(ANN, 2, UNORDERED, 2) != NULL);
	CHECK_STR(pop(), "3");
	CHECK(!qc_locked_release(m.st, &chains[ANN], kept, QC_WALK_SLICE));
	CHECK_STR(pop(), "2 0");
	unlock(ANN);
	CHECK_STR(pop(), "1");
	retaining_end();
}

static void
test_credits_end_with_their_claim(void)
{
	QcClaim    *claim;

	begin();
	claim = claim_in(ANN, 1, UNORDERED, 0);
	CHECK(qc_claim_credit_timer(m.st, claim));
	CHECK(qc_claim_credit_timer(m.st, claim));
	qc_claim_spend_timer(m.st, UNORDERED, 0);
	qc_claim_spend_timer(m.st, UNORDERED, 1);
	CHECK_U64(m.st->mem.pools[QC_CLASS_TIMER].ncredited, 1);
	unlock(ANN);
	CHECK_U64(m.st->mem.pools[QC_CLASS_TIMER].ncredited, 0);
	retaining_end();
}

/* ---- pops ---- */

static void
test_pops_pass_undelivered_messages(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 8);
	lock(ANN, UNORDERED, 2, 2);
	lock(BOB, UNORDERED, 5, 1);
	CHECK_STR(pop(), "0-1 4 6-7");
	CHECK_U64(offers, 2);
	CHECK_STR(pop(), "");
	unlock(BOB);
	CHECK_STR(pop(), "5");
	unlock(ANN);
	CHECK_STR(pop(), "2-3");
	retaining_end();
}

static void
test_pops_pass_retries(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 4);
	CHECK_STR(pop(), "0-3");
	lock(ANN, UNORDERED, 1, 2);
	nack(UNORDERED, 0, 4);
	CHECK_STR(pop(), "0#2 3#2");
	CHECK_U64(offers, 0);
	CHECK(qc_flight_parked(machine_flight(&m, UNORDERED, 1)));
	commit_delete(UNORDERED, 1, 1);
	unlock(ANN);
	CHECK_STR(pop(), "2#2");
	CHECK_U64(group_of(QC_DEFAULT_GROUP)->nwaiting, 0);
	retaining_end();
}

static void
test_the_last_messages_need_no_offer(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 3);
	lock(ANN, UNORDERED, 1, 2);
	CHECK_STR(pop(), "0");
	CHECK_STR(pop(), "");
	CHECK(offers == 0 && !cursor_of(UNORDERED, QC_DEFAULT_GROUP)->is_ready);
	machine_push(&m, 1, UNORDERED, 1);
	CHECK_STR(pop(), "3");
	unlock(ANN);
	CHECK_STR(pop(), "1-2");
	retaining_end();
}

static void
test_gaps_are_not_offered(void)
{
	begin();
	for (int i = 0; i < 2; i++)
	{
		machine_push(&m, 1, UNORDERED, 2);
		machine_op_push(&m, UNORDERED, 1, 2);
		machine_settle(&m, machine_log(&m, 50, false, NULL), false);
	}
	lock(ANN, UNORDERED, 1, 1);
	lock(ANN, UNORDERED, 4, 2);
	CHECK_STR(pop(), "0");
	CHECK_STR(pop(), "");
	CHECK_U64(offers, 1);
	machine_push(&m, 1, UNORDERED, 1);
	CHECK_STR(pop(), "8");
	unlock(ANN);
	CHECK_STR(pop(), "4-5 1");
	retaining_end();
}

static void
test_an_ordered_partition_stops(void)
{
	begin();
	machine_push(&m, 1, ORDERED, 4);
	lock(ANN, ORDERED, 2, 1);
	CHECK_STR(pop(), "p0-1");
	machine_ack(&m, lease, ORDERED, 0, 2);
	machine_push(&m, 1, UNORDERED, 1);
	CHECK_STR(pop(), "0");
	machine_push(&m, 1, ORDERED, 1);
	CHECK_STR(pop(), "");
	unlock(ANN);
	CHECK_STR(pop(), "p2-4");

	/* The same for retries, and for a lock that ends with a delete. */
	nack(ORDERED, 2, 3);
	lock(ANN, ORDERED, 2, 1);
	CHECK_STR(pop(), "");
	commit_delete(ORDERED, 2, 1);
	unlock(ANN);
	CHECK(strncmp(pop(), "p3", 2) == 0);
	CHECK_U64(offers, 0);
	retaining_end();
}

static void
test_a_pop_in_order_overtakes_no_lock(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 3);
	lock(ANN, UNORDERED, 0, 1);
	CHECK_STR(pop_as((Asked) {.in_order = true}), "");
	CHECK_STR(pop_as((Asked) {.batch = 1}), "1");
	CHECK_STR(pop_as((Asked) {.in_order = true}), "");
	machine_ack(&m, lease, UNORDERED, 1, 1);
	unlock(ANN);
	CHECK_STR(pop_as((Asked) {.in_order = true}), "0 2");
	retaining_end();
}

static void
test_the_owner_takes_what_it_has_not_deleted(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 4);
	lock(ANN, UNORDERED, 0, 3);
	lock(BOB, UNORDERED, 3, 1);
	deleted = 1 << 1;
	CHECK_STR(pop_as((Asked) {.backend = ANN}), "0 2");
	CHECK_STR(pop_as((Asked) {.backend = ANN}), "");
	deleted = 0;
	qc_locked_reconsider(m.st, partition_of(UNORDERED), 1);
	CHECK_STR(pop_as((Asked) {.backend = ANN}), "1");
	retaining_end();
}

static void
test_a_lock_holds_for_all_groups(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 3);
	add_group(1);
	add_group(2);
	CHECK_STR(pop_as((Asked) {.group = 1}), "0-2");
	lock(ANN, UNORDERED, 1, 1);
	nack(UNORDERED, 1, 1);
	CHECK_STR(pop(), "0 2");
	CHECK_STR(pop_as((Asked) {.group = 1}), "");
	CHECK_STR(pop_as((Asked) {.group = 2, .no_memory = true}), "0");
	CHECK_STR(pop_as((Asked) {.group = 2, .no_memory = true}), "");
	unlock(ANN);
	CHECK_STR(pop(), "1");
	CHECK_STR(pop_as((Asked) {.group = 1}), "1#2");
	CHECK_STR(pop_as((Asked) {.group = 2}), "1-2");
	retaining_end();
}

static void
test_a_lock_outlives_a_group_and_a_purge(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 3);
	add_group(1);
	lock(ANN, UNORDERED, 0, 1);
	lock(BOB, UNORDERED, 1, 1);
	CHECK_STR(pop(), "2");
	CHECK_STR(pop_as((Asked) {.group = 1}), "2");
	machine_op_effect(&m, QC_EFFECT_GROUP_DROP, &(QcGroupDrop) {.queue = 1, .group = 1}, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 50, false, NULL), true);
	unlock(ANN);
	while (qc_group_sweep(m.st, QC_WALK_SLICE))
		continue;
	qc_purge_queue(m.st, queue_of(1), (QcPurgeKept) {0});
	unlock(BOB);
	machine_push(&m, 1, UNORDERED, 1);
	CHECK_STR(pop(), "3");
	retaining_end();
}

static void
test_a_checkpoint_forgets_the_locks(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 2);
	machine_push(&m, 1, ORDERED, 1);
	lock(ANN, UNORDERED, 0, 1);
	lock(ANN, ORDERED, 0, 1);
	CHECK_STR(pop(), "1");
	CHECK(qc_flight_parked(machine_flight(&m, UNORDERED, 0)) && cursor_of(ORDERED, QC_DEFAULT_GROUP)->stopped);
	machine_reload(&m);
	CHECK_U64(m.st->claims, 0);
	CHECK_U64(machine_pop(&m, 1, UNORDERED, 8, 10, true), 1);
	CHECK_U64(machine_pop(&m, 1, ORDERED, 9, 10, true), 1);
	retaining_end();
}

/* A commit has planned its holds for the flights that it found, so a long claim gets no more. */
static void
test_a_large_commit_is_not_passed(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 1001);
	lock(ANN, UNORDERED, 0, 1000);
	qc_claim_find(m.st, UNORDERED, 0, 1)->committing = true;
	CHECK_STR(pop(), "");
	CHECK_U64(offers, 0);
	commit_delete(UNORDERED, 0, 1000);
	unlock(ANN);
	CHECK_STR(pop(), "1000");
	retaining_end();
}

static void
test_a_full_memory_refuses_locks_and_offers(void)
{
	uint32_t	credits = 0;

	begin();
	machine_push(&m, 1, UNORDERED, 4);
	lock(ANN, UNORDERED, 0, 1);
	while (qc_mem_credit(&m.st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_EMPTIES))
		credits++;
	CHECK(claim_in(BOB, 1, UNORDERED, 2) == NULL);
	CHECK(!qc_claimed(m.st, UNORDERED, 2) && chains[BOB] == 0);
	lock(ANN, UNORDERED, 1, 1);
	CHECK_STR(pop_as((Asked) {.no_memory = true}), "");
	CHECK(offers == 0 && !cursor_of(UNORDERED, QC_DEFAULT_GROUP)->is_ready);
	qc_mem_uncredit(&m.st->mem, QC_CLASS_PENDING, credits);
	unlock(ANN);
	CHECK_STR(pop(), "0-3");
	retaining_end();
}

static void
test_a_delete_is_settled_in_a_full_memory(void)
{
	QcFinishItem items[] = {{.partition = UNORDERED, .first = 1, .count = 1}, {.partition = UNORDERED, .first = 3, .count = 1}};
	QcUnsettled *entry;
	uint32_t	credits = 0;

	begin();
	machine_push(&m, 1, UNORDERED, 5);
	machine_op_effect(&m, QC_EFFECT_FINISH, &(QcFinish) {.group = QC_NO_GROUP}, items, sizeof(items[0]), 2);
	entry = machine_log(&m, 7, false, NULL);
	while (qc_mem_credit(&m.st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_REPLAYS))
		credits++;
	qc_settle(m.st, entry, true, 1, m.monotonic);
	CHECK_U64(m.st->effect_lost, 0);
	CHECK_U64(m.st->mem.pools[QC_CLASS_PENDING].nused, 2);
	qc_mem_uncredit(&m.st->mem, QC_CLASS_PENDING, credits);
	CHECK_U64(group_of(QC_DEFAULT_GROUP)->nready, 3);
	retaining_end();
}

/* Pops could make all of them resident. A small transaction still gets its locks. */
static void
test_locks_are_refused_in_too_many_partitions(void)
{
	uint64_t	n = 0;

	begin();
	while (claim_in(ANN, 1, 1000 + n, 0) != NULL)
		n++;
	CHECK_U64(n, (uint64_t) qc_mem_usable(&m.st->mem) / 4 * 3 / QC_SHARE_PARTITION);
	CHECK(claim_in(ANN, 1, 1000, 2) != NULL);
	CHECK(qc_claim_add(m.st, &chains[BOB], (QcClaimant) {.transaction = 1, .backend = BOB}, UNORDERED, 0, QC_URGENCY_EMPTIES) != NULL);
	unlock(ANN);
	unlock(BOB);
	CHECK_U64(m.st->claimed_partitions, 0);
	retaining_end();
}

/* ---- the end of a lock ---- */

static void
test_a_release_goes_in_slices(void)
{
	uint32_t	slices = 1;

	begin();
	machine_push(&m, 1, UNORDERED, 101);
	lock(ANN, UNORDERED, 0, 100);
	CHECK_STR(pop(), "100");
	for (; qc_locked_release(m.st, &chains[ANN], 0, 10); slices++)
	{
		for (uint64_t p = 0; p < 100; p++)
			CHECK_U64(qc_flight_parked(machine_flight(&m, UNORDERED, p)), qc_claimed(m.st, UNORDERED, p));
	}
	CHECK(slices >= 5);
	CHECK_STR(pop(), "0-99");
	retaining_end();
}

/* Let a pop meet the lock on the first message of a partition. */
static void
meet_lock(Waiting *w, uint32_t partition)
{
	QcObstacle	obstacle = {0};
	QcPopRequest request = {.queue = w->queue, .group = w->group, .partition = waiting_partition(w, partition), .batch = 1,
		.max_partitions = 1, .obstacle = &obstacle};
	QcRun		run;
	uint32_t	nruns;
	QcOffer		offer;

	CHECK_U64(qc_pop_choose(w->st, &request, &run, 1, &nruns), 0);
	CHECK(obstacle.cursor != NULL && qc_locked_pass(w->st, &request, &obstacle, &offer) && offer.count == 0);
}

/* The message is undelivered or a retry, in either kind of partition. */
static void
test_a_release_wakes_a_waiter(void)
{
	for (uint32_t kind = 0; kind < 4; kind++)
	{
		Waiting		w;
		QcRef		chain = 0;
		uint32_t	partition = kind % 2;

		waiting_begin(&w);
		waiting_push(&w, partition, 1);
		if (kind >= 2)
			waiting_nack(&w, waiting_pop(&w, 0, partition, 1, false), 0);
		CHECK(qc_claim_add(w.st, &chain, (QcClaimant) {.backend = ANN}, WAITING_DEFAULT + partition, 0, QC_URGENCY_DELIVERS) != NULL);
		meet_lock(&w, partition);
		CHECK_U64(waiting_pop(&w, 1, WAITING_NOBODY, 1, true), 0);
		CHECK_U64(waiting_unlock(&w), 0);
		CHECK(waiting_check(&w) == NULL);
		CHECK(!qc_locked_release(w.st, &chain, 0, QC_WALK_SLICE));
		CHECK_U64(waiting_unlock(&w), 1);
		CHECK(waiting_check(&w) == NULL);
		CHECK(waiting_pop(&w, 1, WAITING_NOBODY, 1, false) != 0);
		waiting_end(&w);
	}
}

static void
test_retention_passes_a_lock(void)
{
	QcRetainBounds bounds = {.done_to = UINT64_MAX, .any_to = UINT64_MAX};
	QcRetainVerdict verdict;

	begin();
	machine_push(&m, 1, UNORDERED, 10);
	lock(ANN, UNORDERED, 4, 1);
	CHECK(qc_retain_judge(m.st, partition_of(UNORDERED), &bounds, &verdict));
	CHECK(verdict.start == 4 && verdict.nranges == 1 && verdict.ranges[0].first == 5 && verdict.ranges[0].count == 5);

	/* It is the same once the message is parked, and the others are finished. */
	CHECK_STR(pop(), "0-3 5-9");
	machine_ack(&m, lease, UNORDERED, 0, 4);
	machine_ack(&m, lease, UNORDERED, 5, 5);
	CHECK(qc_retain_judge(m.st, partition_of(UNORDERED), &bounds, &verdict));
	CHECK_U64(verdict.start, 4);
	unlock(ANN);
	CHECK(qc_retain_judge(m.st, partition_of(UNORDERED), &bounds, &verdict));
	CHECK_U64(verdict.start, 10);
	retaining_end();
}

/* Judge and remove up to the end of the partition, as one pass of retention does. */
static void
retain_all(void)
{
	QcRetainBounds bounds = {.done_to = UINT64_MAX, .any_to = UINT64_MAX};
	QcRetainVerdict verdict;

	do
	{
		(void) qc_retain_judge(m.st, partition_of(UNORDERED), &bounds, &verdict);
		qc_retain_below(m.st, partition_of(UNORDERED), verdict.start);
		for (const QcRetainRange *range = verdict.ranges; range < verdict.ranges + verdict.nranges; range++)
			qc_retain_range(m.st, partition_of(UNORDERED), range->first, range->first + range->count, false);
		bounds.from = verdict.next;
	} while (verdict.more);
}

/* A long run of parked messages, and then ten times the separate locks that one judgement passes. */
static void
test_retention_passes_many_locks(void)
{
	begin();
	for (int i = 0; i < 13; i++)
		machine_push(&m, 1, UNORDERED, 1000);
	lock(ANN, UNORDERED, 0, 5000);
	CHECK_STR(pop_as((Asked) {.batch = 1}), "5000");
	machine_ack(&m, lease, UNORDERED, 5000, 1);
	for (uint64_t position = 6000; position < 12000; position += 2)
		lock(BOB, UNORDERED, position, 1);
	retain_all();
	CHECK_U64(qc_skip_aborted(m.st, partition_of(UNORDERED), 5000), 6000);
	CHECK_U64(qc_skip_aborted(m.st, partition_of(UNORDERED), 11999), 13000);
	CHECK_U64(partition_of(UNORDERED)->visible, 5000 + 3000);
	for (uint64_t position = 6000; position < 12000; position += 2)
		CHECK_U64(qc_skip_aborted(m.st, partition_of(UNORDERED), position), position);
	CHECK_U64(partition_of(UNORDERED)->start, 0);
	unlock(ANN);
	unlock(BOB);
	retain_all();
	CHECK_U64(partition_of(UNORDERED)->start, 13000);
	retaining_end();
}

/* ---- steps ---- */

static void
expect_short_holds(void)
{
	if (!CHECK(longest <= HOLD_STEPS))
		printf("# a hold took %llu steps\n", (unsigned long long) longest);
}

static void
test_pops_pay_once_for_a_large_lock(void)
{
	QcRun		runs[RUNS];
	uint64_t	steps;

	begin();
	machine_push(&m, 1, UNORDERED, MANY + 2);
	lock(ANN, UNORDERED, 0, MANY);
	CHECK_STR(pop_as((Asked) {.batch = 1}), "20000");
	steps = m.st->steps;
	CHECK_U64(choose((Asked) {0}, runs), 1);
	CHECK(m.st->steps - steps < 20);
	unlock(ANN);
	CHECK_U64(group_of(QC_DEFAULT_GROUP)->nready, MANY + 1);
	expect_short_holds();
	retaining_end();
}

/* Each claim costs a search in every group that has a waiting flight, even if that is not one of its own. */
static void
test_many_groups_do_not_lengthen_a_hold(void)
{
	begin();
	machine_push(&m, 1, UNORDERED, 1000);
	lock(BOB, UNORDERED, 0, 1);
	for (uint64_t id = 1; id < QC_GROUPS_MAX; id++)
	{
		add_group(id);
		CHECK_STR(pop_as((Asked) {.group = id, .batch = 500}), "1-500");
	}
	for (uint64_t p = 502; p < 1000; p += 2)
		lock(ANN, UNORDERED, p, 1);
	longest = 0;
	unlock(ANN);
	expect_short_holds();
	retaining_end();
}

int
main(void)
{
	UNIT_RUN(test_adjacent_positions_share_a_claim);
	UNIT_RUN(test_a_savepoint_frees_only_later_locks);
	UNIT_RUN(test_credits_end_with_their_claim);
	UNIT_RUN(test_pops_pass_undelivered_messages);
	UNIT_RUN(test_pops_pass_retries);
	UNIT_RUN(test_the_last_messages_need_no_offer);
	UNIT_RUN(test_gaps_are_not_offered);
	UNIT_RUN(test_an_ordered_partition_stops);
	UNIT_RUN(test_a_pop_in_order_overtakes_no_lock);
	UNIT_RUN(test_the_owner_takes_what_it_has_not_deleted);
	UNIT_RUN(test_a_lock_holds_for_all_groups);
	UNIT_RUN(test_a_lock_outlives_a_group_and_a_purge);
	UNIT_RUN(test_a_checkpoint_forgets_the_locks);
	UNIT_RUN(test_a_large_commit_is_not_passed);
	UNIT_RUN(test_a_full_memory_refuses_locks_and_offers);
	UNIT_RUN(test_a_delete_is_settled_in_a_full_memory);
	UNIT_RUN(test_locks_are_refused_in_too_many_partitions);
	UNIT_RUN(test_a_release_goes_in_slices);
	UNIT_RUN(test_a_release_wakes_a_waiter);
	UNIT_RUN(test_retention_passes_a_lock);
	UNIT_RUN(test_retention_passes_many_locks);
	UNIT_RUN(test_pops_pay_once_for_a_large_lock);
	UNIT_RUN(test_many_groups_do_not_lengthen_a_hold);
	return unit_end();
}
