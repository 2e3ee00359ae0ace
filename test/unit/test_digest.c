/*
 * test_digest.c
 *		The digest of a queue notices each field that matters, and ignores the form of the state.
 *
 * portrait() includes the digest, so test_replay.c compares it between random work, its replay and
 * its checkpoints.
 */
#include "machine.h"

#include "core/apply/alter.h"
#include "core/delivery/digest.h"
#include "core/delivery/due.h"
#include "core/delivery/group.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"
#include "core/delivery/standing.h"
#include "core/state/range.h"
#include "core/state/walk.h"
#include "in_one_go.h"

#define PLAIN 101
#define NAMED 150
#define DEAD 200
#define DELAY 201

static Machine m;

#define QUEUE			qc_queue_by_id(m.st, 1)
#define PARTITION(id)	qc_partition_by_id(m.st, id)
#define GROUP(id)		qc_group_by_id(m.st, QUEUE, id)
#define ITEM(side)		QC_AT(m.st, QcSideItem, PARTITION(side)->items.head)
#define FIRST_LETTER(object) (*QC_AT(m.st, char, (object)->name))
#define DIGEST()		qc_queue_digest(m.st, QUEUE)

/* Flip one bit of a field, and check whether the digest changes. */
#define FLIP(field, changes) \
	do { \
		uint64_t before = DIGEST(); \
		(field) ^= 1; \
		CHECK((DIGEST() != before) == (changes)); \
		(field) ^= 1; \
	} while (0)

/* A queue with one of everything. In PLAIN, 0 waits for a retry, 1 is dead, and 2 and 3 are leased. */
static void
begin(void)
{
	QcNack		nack = {.lease = 1, .delay_us = QC_SECOND};
	QcNackItem	item = {.partition = PLAIN, .first = 0, .count = 1};
	QcDead		dead = {.lease = 1, .partition = PLAIN, .position = 1, .attempt = 1, .side = DEAD,
		.cause = QC_DEAD_REJECTED};
	QcQueueAlterItem grant = {.grantee = 20, .grantor = 10, .privileges = 2};
	QcStr		name = {(const uint8_t *) "g", 1};
	QcOptions	options;

	machine_begin(&m);
	qc_options_default(&options);
	options.set = 1u << QC_OPT_RETRY_LIMIT;
	machine_queue(&m, 1, &options);
	machine_partition(&m, 1, NAMED, "p", QC_SIDE_NONE);
	machine_partition(&m, 1, DEAD, "", QC_SIDE_DEAD);
	machine_partition(&m, 1, DELAY, "", QC_SIDE_DELAY);
	machine_push(&m, 1, PLAIN, 10);
	machine_push(&m, 1, NAMED, 10);
	CHECK_U64(machine_pop(&m, 1, PLAIN, 1, 4, true), 4);
	machine_op_effect(&m, QC_EFFECT_NACK, &nack, &item, sizeof(item), 1);
	(void) machine_log(&m, 0, true, NULL);
	machine_op_dead(&m, &dead, 1);
	machine_op_delay(&m, DELAY, 1, 2, NAMED, m.now + QC_HOUR);
	machine_settle(&m, machine_log(&m, 0, false, NULL), true);
	CHECK(qc_grant_add(m.st, &QUEUE->grants, &QUEUE->ngrants, &grant, false));
	qc_group_open(m.st, qc_group_make(m.st, QUEUE, 1, &name, QC_START_POSITION, 4, false));
}

static void
test_fields(void)
{
	begin();
	FLIP(FIRST_LETTER(QUEUE), true);
	FLIP(QUEUE->owner, true);
	FLIP(QUEUE->flags, true);
	FLIP(QUEUE->first_position, true);
	FLIP(QUEUE->purges, true);
	FLIP(QUEUE->options.value[QC_OPT_RETRY_LIMIT], true);
	FLIP(QC_AT(m.st, QcGrant, QUEUE->grants)->grantee, true);
	FLIP(QC_AT(m.st, QcGrant, QUEUE->grants)->privileges, true);
	FLIP(FIRST_LETTER(GROUP(1)), true);
	FLIP(GROUP(1)->start_at, true);
	FLIP(FIRST_LETTER(PARTITION(NAMED)), true);
	FLIP(PARTITION(PLAIN)->start, true);
	FLIP(PARTITION(NAMED)->next, true);
	FLIP(qc_cursor_of(m.st, PARTITION(PLAIN), GROUP(0))->fetch, true);
	FLIP(machine_flight(&m, PLAIN, 0)->attempt, true);
	FLIP(machine_flight(&m, PLAIN, 0)->spared, true);
	FLIP(machine_flight(&m, PLAIN, 3)->alone, true);
	FLIP(QC_AT(m.st, QcLease, m.st->leases.head)->id, true);
	FLIP(qc_lease_by_id(m.st, 1)->lease_us, true);
	FLIP(qc_lease_by_id(m.st, 1)->committed, true);
	FLIP(ITEM(DELAY)->origin, true);
	FLIP(ITEM(DELAY)->target, true);
	FLIP(ITEM(DELAY)->hash, true);
	FLIP(ITEM(DEAD)->origin, true);
	FLIP(ITEM(DEAD)->attempt, true);
	FLIP(ITEM(DEAD)->reason, true);

	FLIP(QUEUE->deduplicated, false);
	FLIP(QUEUE->next_group, false);
	FLIP(qc_lease_by_id(m.st, 1)->deadline, false);
	machine_end(&m);
}

/* A fired timer, a new cursor, a reload and a purge that catches up change nothing. */
static void
test_lazy_work(void)
{
	uint64_t	want;
	uint64_t	expired;
	uint32_t	used;

	begin();
	want = DIGEST();
	machine_go_on(&m, QC_SECOND + 2 * QC_TICK_US);
	while (qc_timers_run(m.st, m.monotonic, &expired, 1) > 0)
		continue;
	CHECK_U64(machine_flight(&m, PLAIN, 0)->state, QC_FLIGHT_RETRY);
	CHECK(qc_group_cursor(m.st, GROUP(1), PARTITION(NAMED), false, &used) != NULL && used == 1);
	CHECK_U64(DIGEST(), want);
	machine_reload(&m);
	CHECK_U64(DIGEST(), want);

	qc_purge_queue(m.st, QUEUE, (QcPurgeKept) {0});
	CHECK(DIGEST() != want && qc_partition_stale(m.st, PARTITION(PLAIN)));
	want = DIGEST();
	qc_partition_touch(m.st, PARTITION(PLAIN));
	CHECK_U64(DIGEST(), want);
	machine_end(&m);
}

/* The digest after removing the messages below `start` and in [first, end), and cancelling one. */
static uint64_t
digest_without(uint64_t start, uint64_t first, uint64_t end, uint64_t cancelled)
{
	uint64_t	digest;

	begin();
	QUEUE->last_dedup = m.now;	/* keeps the cancelled range apart from its neighbors */
	qc_retain_undo(m.st, PARTITION(NAMED), cancelled, false);
	qc_retain_range(m.st, PARTITION(NAMED), first, end, false);
	qc_retain_below(m.st, PARTITION(NAMED), start);
	digest = DIGEST();
	machine_end(&m);
	return digest;
}

/* Only the set of missing messages counts, however it is cut into ranges. */
static void
test_holes(void)
{
	CHECK_U64(digest_without(0, 5, 7, 7), digest_without(0, 6, 8, 5));
	CHECK_U64(digest_without(0, 0, 2, 2), digest_without(3, 0, 0, 1));
	CHECK(digest_without(0, 5, 7, 7) != digest_without(0, 5, 7, 8));
}

/* A pass resumes after any object, and notices both an applied and a settled entry. */
static void
test_slices(void)
{
	QcDigest	digest;
	QcUnsettled *entry;
	int			steps = 0;

	begin();
	qc_digest_begin(m.st, QUEUE, &digest);
	while (!qc_digest_step(m.st, QUEUE, &digest, 1))
		steps++;
	CHECK(steps > 15 && !digest.disturbed);
	CHECK_U64(digest.value, DIGEST());

	qc_digest_begin(m.st, QUEUE, &digest);
	machine_push(&m, 1, NAMED, 1);
	CHECK(qc_digest_step(m.st, QUEUE, &digest, QC_WALK_SLICE) && digest.disturbed);

	machine_op_push(&m, NAMED, 1, 1);
	entry = machine_log(&m, 700, false, NULL);
	qc_digest_begin(m.st, QUEUE, &digest);
	CHECK_U64(digest.undecided, 1);
	machine_settle(&m, entry, true);
	CHECK(qc_digest_step(m.st, QUEUE, &digest, QC_WALK_SLICE) && digest.disturbed);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_fields);
	UNIT_RUN(test_lazy_work);
	UNIT_RUN(test_holes);
	UNIT_RUN(test_slices);
	return unit_end();
}
