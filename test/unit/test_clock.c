/*
 * test_clock.c
 *		A wall clock that is wrong and is set (core/state/clock.h): what is told of times, in retention, dedup windows and retries too, over
 *		a checkpoint.
 */
#include "machine.h"
#include "portrait.h"

#include <string.h>

#include "core/apply/catalog.h"
#include "core/space/retain_pass.h"
#include "core/state/clock.h"
#include "core/state/dedup.h"
#include "unit.h"

#define SECOND	INT64_C(1000000)
#define DAY		(24 * 3600 * SECOND)
#define YEARS	(3650 * DAY)

static Machine m;
static QcRetainStep step;

static void
begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	machine_push(&m, 1, 101, 1);
}

/* Both clocks go on. */
static void
go_on(int64_t us)
{
	m.now += us;
	m.monotonic += us;
}

/* A message is pushed; what its entry says when that was. */
static int64_t
pushed(void)
{
	go_on(SECOND);
	machine_push(&m, 1, 101, 1);
	return m.st->last_created_at;
}

static int64_t
told(int64_t at)
{
	return qc_clock_told(m.st, at, m.now);
}

static void
test_ahead(void)
{
	int64_t		before;
	int64_t		wrong;
	int64_t		set;
	int64_t		after;

	begin();
	before = pushed();
	CHECK_U64((uint64_t) before, (uint64_t) m.now);
	m.now += YEARS;
	wrong = pushed();
	CHECK_U64((uint64_t) wrong, (uint64_t) m.now);
	m.now -= YEARS;
	after = pushed();
	set = m.now;

	/* Times are right again at once, and what was wrong counts as pushed when the clock was set. */
	CHECK_U64((uint64_t) after, (uint64_t) m.now);
	CHECK_U64((uint64_t) told(before), (uint64_t) before);
	go_on(100 * SECOND);
	CHECK_U64((uint64_t) told(wrong), (uint64_t) set);
	CHECK_U64((uint64_t) told(after), (uint64_t) after);

	/* A retry that was reckoned from it, when it is loaded; one of before and one of now. */
	CHECK_U64((uint64_t) qc_clock_due(m.st, wrong + SECOND), (uint64_t) (wrong + SECOND - YEARS));
	CHECK_U64((uint64_t) qc_clock_due(m.st, m.now + SECOND), (uint64_t) (m.now + SECOND));

	/* Over a checkpoint. */
	machine_reload(&m);
	CHECK_U64((uint64_t) told(wrong), (uint64_t) set);
	after = pushed();
	CHECK_U64((uint64_t) after, (uint64_t) m.now);
	machine_end(&m);
}

static void
test_small_steps(void)
{
	int64_t		first;
	int64_t		second;

	begin();
	first = pushed();

	/* A little back: not followed, so that times of neighbours ascend. */
	m.now -= 2 * SECOND - SECOND / 2;
	second = pushed();
	CHECK_U64((uint64_t) second, (uint64_t) first);
	go_on(SECOND);
	second = pushed();
	CHECK_U64((uint64_t) second, (uint64_t) m.now);
	CHECK_U64((uint64_t) m.st->clock.back_at, 0);
	machine_end(&m);
}

static void
test_behind(void)
{
	int64_t		before;
	int64_t		wrong;
	int64_t		set;

	begin();
	before = pushed();
	m.now -= YEARS;
	wrong = pushed();
	CHECK_U64((uint64_t) wrong, (uint64_t) m.now);

	/* Nothing looks older than it is for that, not while the clock is behind nor when it is set. */
	CHECK_U64((uint64_t) told(before), (uint64_t) m.now);
	m.now += YEARS;
	qc_clock_look(m.st, m.now, m.monotonic);
	set = m.now;
	CHECK_U64((uint64_t) told(wrong), (uint64_t) set);
	(void) pushed();
	go_on(100 * SECOND);
	CHECK_U64((uint64_t) told(wrong), (uint64_t) set);
	CHECK_U64((uint64_t) told(before), (uint64_t) before);
	CHECK_U64((uint64_t) qc_clock_earliest(m.st, set - DAY), (uint64_t) wrong);
	CHECK_U64((uint64_t) qc_clock_earliest(m.st, set + 1), (uint64_t) (set + 1));

	/* The step back was the mistake: retries of before are due when they were. */
	CHECK_U64((uint64_t) qc_clock_due(m.st, before + DAY), (uint64_t) (before + DAY));
	machine_reload(&m);
	CHECK_U64((uint64_t) told(wrong), (uint64_t) set);
	machine_end(&m);
}

/* The server was down while the clock was set. */
static void
test_set_while_down(void)
{
	int64_t		wrong;
	int64_t		right;

	begin();
	m.now += YEARS;
	wrong = pushed();
	m.now -= YEARS;
	machine_reload(&m);
	CHECK_U64((uint64_t) m.st->clock.back_at, (uint64_t) m.now);
	CHECK_U64((uint64_t) qc_clock_due(m.st, wrong + SECOND), (uint64_t) (m.now + SECOND));
	right = pushed();
	CHECK_U64((uint64_t) right, (uint64_t) m.now);
	machine_end(&m);
}

/* Does retention of this age find something to remove, or to look for? */
static bool
retains(int64_t age)
{
	QcQueue    *queue = qc_queue_by_id(m.st, 1);

	queue->options.value[QC_OPT_RETENTION] = age;
	memset(&step, 0, sizeof(step));
	step.now = m.now;
	qc_retain_begin(m.st);
	while (qc_retain_look(m.st, &step) && step.n == 0)
		continue;
	return step.n > 0;
}

static void
test_retention(void)
{
	begin();
	m.now += YEARS;
	(void) pushed();
	m.now -= YEARS;
	go_on(SECOND);
	machine_queue(&m, 2, NULL);
	machine_push(&m, 2, 102, 1);

	/* The newest message of the partition is the one with the wrong time. */
	go_on(10 * SECOND);
	CHECK(!retains(20 * SECOND));
	go_on(20 * SECOND);
	CHECK(retains(20 * SECOND));
	machine_end(&m);
}

/* A reader's clock may be a little behind the newest entry.  An old correction must not make that entry old. */
static void
test_newer_than_the_reader(void)
{
	int64_t		fresh;

	begin();
	m.now -= 10 * SECOND;
	(void) pushed();
	go_on(30 * DAY);
	fresh = pushed();
	CHECK_U64((uint64_t) qc_clock_told(m.st, fresh, fresh - 1), (uint64_t) (fresh - 1));

	/* The same holds after a second step back, which no entry has noticed yet. */
	m.now -= 10 * SECOND;
	CHECK_U64((uint64_t) told(fresh), (uint64_t) m.now);
	machine_end(&m);
}

/* A time in the future goes on ageing after a later step forward, such as the pause of a virtual machine. */
static void
test_ahead_then_paused(void)
{
	int64_t		wrong;
	int64_t		resumed;

	begin();
	m.now += YEARS;
	wrong = pushed();
	m.now -= YEARS;
	(void) pushed();
	m.now += 100 * SECOND;
	resumed = pushed();
	go_on(DAY);
	CHECK_U64((uint64_t) told(wrong), (uint64_t) resumed);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_ahead);
	UNIT_RUN(test_small_steps);
	UNIT_RUN(test_behind);
	UNIT_RUN(test_set_while_down);
	UNIT_RUN(test_retention);
	UNIT_RUN(test_newer_than_the_reader);
	UNIT_RUN(test_ahead_then_paused);
	return unit_end();
}
