/*
 * lock_meter.c
 *		Measuring holds of the state lock.
 */
#include "pg/shared/lock_meter.h"

#ifdef QLOG_METER

#include <sys/resource.h>
#include <time.h>

#include "pg/shared/section_meter.h"

/*
 * Under callgrind with --collect-atstart=no, the profile has the holds and nothing else. Without
 * callgrind the request does nothing.
 */
#if __has_include(<valgrind/callgrind.h>)
#include <valgrind/callgrind.h>
#else
#define CALLGRIND_TOGGLE_COLLECT ((void) 0)
#endif

#define SLOW_US 1000

/*
 * Tests read the rows of all holds since the start. A benchmark gets rows only once it has asked,
 * because their mutex would lengthen the waits that section_meter.c measures.
 */
#ifdef QLOG_DEBUG
#define meter_keeps_rows() true
#else
#define meter_keeps_rows() (meter->timing)
#endif

static QlogMeter *meter;

/* The current hold of this process. */
static QcHold hold;
static const char *hold_file;
static const char *hold_function;	/* NULL = there is none */
static uint64 hold_began_us;	/* 0 = it is not timed */
static uint64 hold_began_faults;
static uint64 hold_began_ns;

static uint64 own_steps;

static uint64
meter_ns(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return (uint64) now.tv_sec * 1000000000 + (uint64) now.tv_nsec;
}

/* CPU time of this thread, which stands still while a busy machine runs others. */
#define meter_cpu_us() (meter_ns(CLOCK_THREAD_CPUTIME_ID) / 1000)

/* The page faults of this process so far. */
static uint64
meter_faults(void)
{
	struct rusage usage;

	getrusage(RUSAGE_SELF, &usage);
	return (uint64) usage.ru_minflt;
}

/* The row of a function, or the free row that it will get.  The caller holds the mutex. */
static QlogMeterRow *
meter_row(const char *function)
{
	uint64		i = qc_hash_id((uintptr_t) function) % QLOG_METER_CALLERS;

	while (meter->rows[i].function != NULL && meter->rows[i].function != function)
		i = (i + 1) % QLOG_METER_CALLERS;
	return &meter->rows[i];
}

void
qlog_meter_init(QlogMeter *shared)
{
	meter = shared;
	SpinLockInit(&meter->mutex);
}

void
qlog_meter_watch(QcState *st)
{
	st->mem.hold = &hold;
}

void
qlog_meter_begin(QcLockMode mode, const char *file, const char *function)
{
	if (mode == QC_LOCKED_EXCLUSIVE)
		qlog_section_enter(QLOG_SECTION_STATE);
	else
		qlog_section_pass(QLOG_SECTION_STATE);
	hold.mode = mode;
	hold.steps = 0;
	hold_file = file;
	hold_function = function;
	hold_began_us = 0;
	if (meter->timing)
	{
		hold_began_faults = meter_faults();
		hold_began_us = meter_cpu_us();
		hold_began_ns = meter_ns(CLOCK_MONOTONIC);
	}
	CALLGRIND_TOGGLE_COLLECT;
}

/* Holders of the shared lock come here at the same time, hence the mutex. */
void
qlog_meter_end(void)
{
	QlogMeterRow *row;
	uint64		cpu_us;
	uint64		faults;
	uint64		ns = 0;

	if (hold_function != NULL)
		CALLGRIND_TOGGLE_COLLECT;
	if (hold_began_us != 0 && hold.mode == QC_LOCKED_EXCLUSIVE)
		ns = meter_ns(CLOCK_MONOTONIC) - hold_began_ns;
	hold.mode = QC_UNLOCKED;
	if (hold_function == NULL)
		return;
	own_steps += 1 + hold.steps;
	if (!meter_keeps_rows())
	{
		hold_function = NULL;
		qlog_section_leave(QLOG_SECTION_STATE);
		return;
	}
	cpu_us = hold_began_us == 0 ? 0 : meter_cpu_us() - hold_began_us;
	faults = hold_began_us == 0 ? 0 : meter_faults() - hold_began_faults;
	qlog_section_leave(QLOG_SECTION_STATE);
	SpinLockAcquire(&meter->mutex);
	row = meter_row(hold_function);
	row->file = hold_file;
	row->function = hold_function;
	row->holds++;

	/* The CPU clock is too slow to read for a short hold, but shows a loss of the processor. */
	row->exclusive_ns += Min(ns, (cpu_us + 1) * 1000);
	row->slow_holds += cpu_us > SLOW_US;
	row->max_steps = Max(row->max_steps, hold.steps);
	row->max_faults = Max(row->max_faults, faults);
	row->max_cpu_us = Max(row->max_cpu_us, cpu_us);
	SpinLockRelease(&meter->mutex);

	/* The steps of this very hold tell long work from a stall of the machine. */
	if (cpu_us > SLOW_US)
		fprintf(stderr, "slow hold in %s: " UINT64_FORMAT " us, " UINT64_FORMAT " steps, " UINT64_FORMAT " faults\n",
				hold_function, cpu_us, (uint64) hold.steps, faults);
	hold_function = NULL;
}

uint64
qlog_meter_own_steps(void)
{
	return own_steps;
}

void
qlog_meter_take(QlogMeterRow rows[QLOG_METER_CALLERS])
{
	SpinLockAcquire(&meter->mutex);
	memcpy(rows, meter->rows, sizeof(meter->rows));
	memset(meter->rows, 0, sizeof(meter->rows));
	meter->timing = true;
	SpinLockRelease(&meter->mutex);
}

#endif							/* QLOG_METER */
