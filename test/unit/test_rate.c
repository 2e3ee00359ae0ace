/*
 * test_rate.c
 *		The option rate_limit: no window holds more than the limit, consumers come near it, and waiters wake for tokens only.
 */
#include "machine.h"

#include "core/delivery/due.h"
#include "core/delivery/group.h"
#include "core/delivery/rate.h"
#include "core/delivery/view.h"
#include "core/state/timer.h"
#include "core/state/wait.h"
#include "in_one_go.h"

#define DEFAULT		101
#define TIMES_MAX	400000
#define WAITERS		3

static Machine m;
static int64_t times[TIMES_MAX];	/* of each delivered message */
static uint32_t ntimes;
static uint64_t seed;

static QcQueue *
queue(void)
{
	return qc_queue_by_id(m.st, 1);
}

static QcGroup *
group(void)
{
	return qc_group_default(m.st, queue());
}

static void
set_limit(int64_t limit, int64_t period)
{
	QcQueueAlter alter = {.queue = 1, .owner = queue()->owner, .name = {(const uint8_t *) "queue 1", 7}};
	QcOptions	options = queue()->options;
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;

	options.set |= 1u << QC_OPT_RATE_LIMIT | 1u << QC_OPT_RATE_PERIOD;
	options.value[QC_OPT_RATE_LIMIT] = limit;
	options.value[QC_OPT_RATE_PERIOD] = period;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	alter.options = (QcStr) {bytes, (uint16_t) w.len};
	machine_op_effect(&m, QC_EFFECT_QUEUE_ALTER, &alter, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 80, false, NULL), true);
}

static void
begin(int64_t limit, int64_t period)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	set_limit(limit, period);
	machine_push(&m, 1, DEFAULT, 100);
	m.config.max_waiters = WAITERS;
	machine_reload(&m);
	ntimes = 0;
	seed = 1;
}

static void
pass(int64_t us)
{
	uint64_t	expired[8];

	machine_go_on(&m, us);
	(void) qc_timers_run(m.st, m.monotonic, expired, 8);
}

static int64_t
draw(int64_t below)
{
	return (int64_t) (qc_hash_id(seed++) % (uint64_t) below);
}

static uint32_t
allowance(void)
{
	return qc_rate_allowance(m.st, group(), m.monotonic);
}

/* Take the tokens that a pop of this batch would. */
static uint32_t
take(uint32_t batch)
{
	uint32_t	n = batch < allowance() ? batch : allowance();

	if (n > 0)
		qc_rate_take(m.st, group(), n, m.monotonic);
	for (uint32_t i = 0; i < n; i++)
		times[ntimes++] = m.monotonic;
	return n;
}

/* The most deliveries in a window of this length, with both its ends. */
static uint32_t
fullest_window(int64_t period)
{
	uint32_t	most = 0;

	for (uint32_t first = 0, last = 0; last < ntimes; last++)
	{
		while (times[last] - times[first] > period)
			first++;
		most = last - first + 1 > most ? last - first + 1 : most;
	}
	return most;
}

static uint32_t
woken(void)
{
	uint32_t	processes[WAITERS];

	return qc_wakes_take(m.st, m.monotonic, processes, WAITERS);
}

static const struct
{
	uint32_t	limit;
	int64_t		period;
}			rates[] = {{1, QC_SECOND}, {5, QC_SECOND}, {19, QC_SECOND / 10}, {20, QC_SECOND}, {1000, QC_HOUR}, {7777, QC_SECOND}, {3, 365 * QC_DAY}};

/* Consumers are greedy, late or idle by turns. Some hand tokens back, and some starts forget everything. */
static void
no_window_holds_more(void)
{
	for (size_t r = 0; r < sizeof(rates) / sizeof(rates[0]); r++)
	{
		int64_t		period = rates[r].period;

		begin(rates[r].limit, period);
		for (int64_t end = m.monotonic + 40 * period; m.monotonic < end;)
		{
			int64_t		what = draw(400);
			uint32_t	n = take(1 + (uint32_t) draw(1000));

			if (what < 20 && n > 0)
			{
				qc_rate_refund(m.st, group(), 1, m.monotonic);
				ntimes--;
			}
			else if (what == 20)
			{
				machine_load(&m);
				qc_rate_drain(m.st, queue(), m.monotonic);
			}
			else if (what == 21)
				pass(draw(3 * period));
			else if (group()->allowance.throttled)
				pass(qc_rate_until(group()) - m.monotonic + (what % 2) * draw(period / 50));
			CHECK(allowance() > 0 || group()->allowance.throttled);
		}
		CHECK(fullest_window(period) <= rates[r].limit);
		CHECK(fullest_window(period) >= rates[r].limit * 9 / 10);
		machine_end(&m);
	}
}

/* Return the deliveries of ten seconds to a consumer that pops at this interval. */
static uint32_t
delivered_in_ten_seconds(uint32_t limit, uint32_t batch, int64_t interval)
{
	begin(limit, QC_SECOND);
	for (int64_t t = 0; t < 10 * QC_SECOND; t += interval)
	{
		(void) take(batch);
		pass(interval);
	}
	machine_end(&m);
	return ntimes;
}

static void
consumers_come_near_the_limit(void)
{
	CHECK_U64(delivered_in_ten_seconds(5, 1, 1000), 50);
	CHECK(delivered_in_ten_seconds(100, 1, 3000) >= 940);
	CHECK(delivered_in_ten_seconds(30000, 1000, 1000) >= 282000);
	CHECK(delivered_in_ten_seconds(30000, 10000, 50000) >= 282000);
}

static void
a_delivery_takes_tokens(void)
{
	QcBacklog	backlog = {0};
	QcBlock		block;

	/* The bucket holds 3, and gains one in 1.01 s / 38. */
	begin(40, QC_SECOND);
	CHECK_U64(allowance(), 3);
	CHECK_U64(machine_pop(&m, 1, DEFAULT, 1, 2, true), 2);
	CHECK_U64(allowance(), 1);
	CHECK_U64(qc_view_block(m.st, group(), qc_partition_by_id(m.st, DEFAULT), m.now, 0).reason, QC_BLOCK_NONE);
	CHECK_U64(machine_pop(&m, 1, DEFAULT, 2, 1, true), 1);
	block = qc_view_block(m.st, group(), qc_partition_by_id(m.st, DEFAULT), m.now, m.now - m.monotonic);
	CHECK_U64(block.reason, QC_BLOCK_RATE);
	CHECK_U64(block.until, m.now + 26579);
	CHECK_U64(block.messages, 97);
	qc_view_group(m.st, group(), &backlog);
	CHECK(backlog.ready == 0 && backlog.blocked == 97);
	pass(26578);
	CHECK(allowance() == 0 && group()->allowance.throttled);
	pass(1);
	CHECK(allowance() == 1 && !group()->allowance.throttled);
	machine_end(&m);
}

static void
a_token_wakes_one_waiter(void)
{
	begin(5, QC_SECOND);
	CHECK_U64(machine_pop(&m, 1, DEFAULT, 1, 1, true), 1);
	for (uint32_t i = 0; i < WAITERS; i++)
		qc_wait_list(m.st, i, &(QcWaitFor) {.group = group(), .weight = 1});
	for (uint32_t i = 0; i < WAITERS; i++)
	{
		machine_push(&m, 1, DEFAULT, 1);
		CHECK_U64(qc_timers_next(m.st), m.monotonic + 202001);
		pass(202000);
		CHECK_U64(woken(), 0);
		pass(1);
		CHECK_U64(woken(), 1);
		CHECK_U64(qc_waiter(m.st, i)->state, QC_WAITER_HAS_TURN);
		CHECK_U64(machine_pop(&m, 1, DEFAULT, 2 + i, 1, true), 1);
		qc_wait_popped(m.st, i, group(), true);
	}
	machine_end(&m);
}

/* Behind a pooler, the client that was told pops in another session. */
static void
a_token_that_is_left_wakes_the_next(void)
{
	begin(20, QC_SECOND);
	(void) take(2);
	CHECK(!qc_wait_tell(m.st, 0, group(), m.monotonic));
	CHECK(!qc_wait_tell(m.st, 1, group(), m.monotonic));
	pass(qc_rate_until(group()) - m.monotonic);
	CHECK_U64(woken(), 1);
	CHECK(qc_wait_tell(m.st, 0, group(), m.monotonic));
	machine_go_on(&m, QC_SECOND);
	CHECK_U64(machine_pop(&m, 1, DEFAULT, 1, 1, true), 1);
	qc_wait_popped(m.st, 2, group(), true);
	CHECK_U64(woken(), 1);
	machine_end(&m);
}

static void
a_new_limit_applies_at_once(void)
{
	begin(1, QC_DAY);
	CHECK_U64(take(9), 1);
	qc_wait_list(m.st, 0, &(QcWaitFor) {.group = group(), .weight = 1});
	pass(QC_HOUR);
	set_limit(2, QC_DAY);
	CHECK(allowance() == 0 && woken() == 0);
	set_limit(100, QC_DAY);
	CHECK(allowance() == 3 && woken() == 1);
	CHECK_U64(take(9), 3);
	set_limit(0, QC_DAY);
	CHECK(!group()->allowance.throttled && m.st->throttled == 0);
	machine_end(&m);
}

static void
a_seek_keeps_the_bucket(void)
{
	QcGroup    *successor;

	begin(1, QC_DAY);
	CHECK_U64(take(1), 1);
	successor = qc_group_make(m.st, queue(), 1, NULL, QC_START_NEW, 0, false);
	qc_group_replace(m.st, group(), successor, m.monotonic);
	CHECK(group() == successor && allowance() == 0 && m.st->throttled == QC_REF(m.st, successor));
	qc_group_kill(m.st, successor);
	CHECK_U64(m.st->throttled, 0);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(no_window_holds_more);
	UNIT_RUN(consumers_come_near_the_limit);
	UNIT_RUN(a_delivery_takes_tokens);
	UNIT_RUN(a_token_wakes_one_waiter);
	UNIT_RUN(a_token_that_is_left_wakes_the_next);
	UNIT_RUN(a_new_limit_applies_at_once);
	UNIT_RUN(a_seek_keeps_the_bucket);
	return unit_end();
}
