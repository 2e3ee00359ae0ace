/*
 * test_errand.c
 *		Errands: the same result as the owner's own steps, refusals, and threads that race.
 *
 * The threads are also meant for ThreadSanitizer (COPT=-fsanitize=thread).
 */
#define _POSIX_C_SOURCE 200809L

#include <pthread.h>
#include <string.h>

#include "core/commit/errand.h"
#include "core/state/stock.h"
#include "machine.h"
#include "staging.h"
#include "unit.h"

#define SEGMENT (64u << 20)
#define THREADS 4
#define PUSHES	100				/* of each thread */

static Machine m;
static QcErrands all;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_barrier_t together;
static QcPlan plans[THREADS][PUSHES];

static void
begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	stage_clear();
	stage_push(101, 1, 0, 3, 40);
	CHECK_U64(build(0, 0, SEGMENT), QC_OK);
	plan.pid = 77;
}

/* Serve the posted errands and return their bits. */
static uint64_t
serve(void)
{
	uint64_t	taken = qc_errands_take(&all);

	qc_errands_serve(&all, taken, m.st, m.ring, SEGMENT, m.now, m.monotonic);
	return taken;
}

/* Take the credit from the stock if possible, and otherwise under the lock. */
static void
credit(QcPlan *p)
{
	uint64_t	last = 101;
	QcLack		lack;
	QcExtend	extend;

	if (qc_plan_credit_from_stock(m.st, m.ring, p, &last))
		return;
	pthread_mutex_lock(&lock);
	CHECK_U64(qc_plan_credit(m.st, m.ring, p, SEGMENT, &lack, &extend, &m.err), QC_OK);
	pthread_mutex_unlock(&lock);
}

static void
sequence(QcPlan *p)
{
	qc_plan_sequence(m.st, m.ring, p, SEGMENT, m.now, m.monotonic);
}

static bool
sequence_by_errand(void)
{
	CHECK(qc_errand_post(&all, 63, &plan) == 63 && !qc_errand_is_over(&all, 63));
	CHECK_U64(serve(), UINT64_C(1) << 63);
	CHECK(!qc_errand_withdraw(&all, 63));
	return qc_errand_collect(&all, 63, m.ring, &plan);
}

/* With either kind of credit, an errand gives the same plan and state as its owner, byte for byte. */
static void
test_same_result(void)
{
	static uint8_t before[2 << 20];
	static uint8_t after[2 << 20];

	begin();
	for (uint32_t stocked = 0; stocked < 2; stocked++)
	{
		uint64_t	head = m.ring->head;
		uint64_t	log_bytes;
		QcPlan		credited;
		QcPlan		expected;

		credit(&plan);
		CHECK(plan.stocked == stocked && m.st->mem.next_page <= sizeof(before));
		log_bytes = plan.log_bytes[0];
		memcpy(before, m.st, sizeof(before));
		memcpy(&credited, &plan, sizeof(plan));
		sequence(&plan);
		memcpy(after, m.st, sizeof(after));
		memcpy(&expected, &plan, sizeof(plan));

		memcpy(m.st, before, sizeof(before));
		memcpy(&plan, &credited, sizeof(plan));
		m.ring->head = head;
		plan.log_bytes[0] = log_bytes;
		plan.appends[0].first = 99;
		CHECK(sequence_by_errand());
		CHECK(memcmp(after, m.st, m.st->mem.next_page) == 0 && memcmp(&expected, &plan, sizeof(plan)) == 0);
		CHECK_U64(plan.appends[0].first, 3 * stocked);
		CHECK_U64(build(0, 0, SEGMENT), QC_OK);
	}
	machine_end(&m);
}

/* A withdrawn errand, a queue that travels and a full ring are left to the owner. */
static void
test_not_done(void)
{
	begin();
	credit(&plan);
	for (uint32_t i = 0; i < QC_ERRANDS; i++)
		CHECK_U64(qc_errand_post(&all, i / 2 * 2, &plan), i);
	CHECK(qc_errand_post(&all, 5, &plan) == QC_ERRANDS && qc_errands_posted(&all) == QC_ERRANDS);
	for (uint32_t i = 0; i < QC_ERRANDS; i++)
		CHECK(qc_errand_withdraw(&all, i) && !qc_errand_collect(&all, i, m.ring, &plan));
	CHECK_U64(serve(), 0);
	m.st->replicating = true;
	CHECK(!sequence_by_errand());
	m.st->replicating = false;
	m.ring->head = m.ring->written + m.ring->size;
	CHECK(!sequence_by_errand());
	CHECK(plan.credited && plan.seq == 0 && m.st->seq == 1);
	machine_end(&m);
}

/* Sequence the plan as pg/commit/delegate.c does. All threads post before any goes on. */
static void
sequence_racing(QcPlan *p, bool impatient)
{
	uint32_t	slot = qc_errand_post(&all, 0, p);

	pthread_barrier_wait(&together);
	if (impatient)
		(void) qc_errand_withdraw(&all, slot);
	if (!qc_errand_is_over(&all, slot))
	{
		pthread_mutex_lock(&lock);
		(void) serve();
		pthread_mutex_unlock(&lock);
	}
	if (qc_errand_collect(&all, slot, m.ring, p))
		return;
	pthread_mutex_lock(&lock);
	sequence(p);
	(void) serve();
	pthread_mutex_unlock(&lock);
}

/* Push one thread's plans. Now and then, recall the stock from which the others are taking. */
static void *
pusher(void *argument)
{
	uint32_t	thread = (uint32_t) (uintptr_t) argument;

	for (uint32_t i = 0; i < PUSHES; i++)
	{
		QcPlan	   *p = &plans[thread][i];
		QcError		ignored;

		credit(p);
		sequence_racing(p, (i + thread) % 5 == 0);
		(void) qc_plan_fill(m.st, m.ring, p, NULL, &ignored);
		pthread_mutex_lock(&lock);
		machine_settle(&m, QC_AT(m.st, QcUnsettled, p->unsettled), true);
		if (i % 40 == thread)
			(void) qc_stocks_recall(m.st, NULL);
		pthread_mutex_unlock(&lock);
	}
	return NULL;
}

/* Each push is sequenced once, after the earlier ones of its thread, and no credit is left over. */
static void
test_threads(void)
{
	pthread_t	threads[THREADS];

	begin();
	for (int i = 0; i < THREADS * PUSHES; i++)
	{
		CHECK_U64(build(0, 0, SEGMENT), QC_OK);
		plans[i / PUSHES][i % PUSHES] = plan;
	}
	pthread_barrier_init(&together, NULL, THREADS);
	for (uintptr_t t = 0; t < THREADS; t++)
		CHECK(pthread_create(&threads[t], NULL, pusher, (void *) t) == 0);
	for (int t = 0; t < THREADS; t++)
		pthread_join(threads[t], NULL);
	for (int i = 0; i < THREADS * PUSHES; i++)
	{
		const QcPlan *p = &plans[i / PUSHES][i % PUSHES];

		CHECK(i % PUSHES == 0 || p->seq > p[-1].seq);
		CHECK(p->entry->seq == p->seq && p->entry->filled);
		CHECK_U64(p->appends[0].first, 3 * (p->seq - 2));
	}
	CHECK_U64(m.st->seq, 1 + THREADS * PUSHES);
	CHECK_U64(qc_partition_by_id(m.st, 101)->visible, 3 * THREADS * PUSHES);
	CHECK(qc_stocks_recall(m.st, NULL));
	CHECK(m.st->npins == 0 && qc_log_by_id(m.st, 1)->credit == 0 && all.posted == 0);
	machine_end(&m);
	stage_clear();
}

int
main(void)
{
	UNIT_RUN(test_same_result);
	UNIT_RUN(test_not_done);
	UNIT_RUN(test_threads);
	return unit_end();
}
