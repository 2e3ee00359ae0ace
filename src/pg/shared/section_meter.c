/*
 * section_meter.c
 *		Measuring the holds of the serial sections, and the waits for them.
 *
 * Each process counts in cache lines of its own, so that the meter does not become a fourth serial
 * section on a machine with many cores.
 */
#include "pg/shared/section_meter.h"

#ifdef QLOG_METER

#include <time.h>

#include "miscadmin.h"
#include "storage/proc.h"

#include "pg/base/compat.h"
#include "pg/shared/shmem.h"

/* As QlogSectionSum. They are atomic because a reader empties them. */
typedef struct Counters
{
	pg_atomic_uint64 holds;
	pg_atomic_uint64 held_ns;
	pg_atomic_uint64 waited_ns;
	pg_atomic_uint64 longest_wait_ns;
} Counters;

typedef union ProcessCounters
{
	Counters	of[QLOG_SECTION_COUNT];
	char		padding[PG_CACHE_LINE_SIZE];
} ProcessCounters;

/* In shared memory. The counters are by process number. */
typedef struct Sections
{
	bool		measuring;
	bool		cpu_only;
	ProcessCounters processes[FLEXIBLE_ARRAY_MEMBER] pg_attribute_aligned(PG_CACHE_LINE_SIZE);
} Sections;

/* When this process began to wait for a section and to hold it, in nanoseconds. 0 = it is not being timed. */
typedef struct Visit
{
	uint64		wait;
	uint64		hold;
	uint64		hold_cpu;
} Visit;

static Sections *sections;
static Visit visits[QLOG_SECTION_COUNT];

static uint64
section_ns(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return (uint64) now.tv_sec * 1000000000 + (uint64) now.tv_nsec;
}

static Counters *
section_counters(QlogSection section)
{
	return &sections->processes[QLOG_PROC_NUMBER()].of[section];
}

Size
qlog_sections_size(void)
{
	return PG_CACHE_LINE_SIZE + offsetof(Sections, processes) + QLOG_MAX_PROCS * sizeof(ProcessCounters);
}

void
qlog_sections_init(void *block, bool fresh)
{
	sections = (Sections *) CACHELINEALIGN(block);
	if (!fresh)
		return;
	sections->measuring = false;
	sections->cpu_only = false;
	for (int process = 0; process < QLOG_MAX_PROCS; process++)
	{
		for (int section = 0; section < QLOG_SECTION_COUNT; section++)
		{
			Counters   *counters = &sections->processes[process].of[section];

			pg_atomic_init_u64(&counters->holds, 0);
			pg_atomic_init_u64(&counters->held_ns, 0);
			pg_atomic_init_u64(&counters->waited_ns, 0);
			pg_atomic_init_u64(&counters->longest_wait_ns, 0);
		}
	}
}

/* A process without a PGPROC has no counters. */
static bool
section_is_measured(void)
{
	return MyProc != NULL && sections->measuring;
}

void
qlog_section_wait(QlogSection section)
{
	visits[section].wait = section_is_measured() ? section_ns(CLOCK_MONOTONIC) : 0;
}

void
qlog_section_pass(QlogSection section)
{
	Counters   *counters;
	uint64		ns;

	if (visits[section].wait == 0)
		return;
	ns = section_ns(CLOCK_MONOTONIC) - visits[section].wait;
	visits[section].wait = 0;
	counters = section_counters(section);
	pg_atomic_fetch_add_u64(&counters->waited_ns, (int64) ns);
	if (ns > pg_atomic_read_u64(&counters->longest_wait_ns))
		pg_atomic_write_u64(&counters->longest_wait_ns, ns);
}

void
qlog_section_enter(QlogSection section)
{
	qlog_section_pass(section);
	if (!section_is_measured())
		return;
	visits[section].hold_cpu = sections->cpu_only ? section_ns(CLOCK_THREAD_CPUTIME_ID) : 0;
	visits[section].hold = section_ns(CLOCK_MONOTONIC);
}

void
qlog_section_leave(QlogSection section)
{
	Visit	   *visit = &visits[section];
	uint64		ns;

	if (visit->hold == 0)
		return;
	ns = section_ns(CLOCK_MONOTONIC) - visit->hold;
	visit->hold = 0;

	/* The CPU clock is too slow to read for a short hold, but shows a loss of the processor. */
	if (visit->hold_cpu != 0)
	{
		uint64		cpu_ns = section_ns(CLOCK_THREAD_CPUTIME_ID) - visit->hold_cpu;

		ns = Min(ns, cpu_ns);
	}
	pg_atomic_fetch_add_u64(&section_counters(section)->holds, 1);
	pg_atomic_fetch_add_u64(&section_counters(section)->held_ns, (int64) ns);
}

void
qlog_sections_take(QlogSectionSum sums[QLOG_SECTION_COUNT], bool cpu_only)
{
	for (int section = 0; section < QLOG_SECTION_COUNT; section++)
	{
		QlogSectionSum *sum = &sums[section];

		*sum = (QlogSectionSum) {0};
		for (int process = 0; process < QLOG_MAX_PROCS; process++)
		{
			Counters   *counters = &sections->processes[process].of[section];
			uint64		longest = pg_atomic_exchange_u64(&counters->longest_wait_ns, 0);

			sum->holds += pg_atomic_exchange_u64(&counters->holds, 0);
			sum->held_ns += pg_atomic_exchange_u64(&counters->held_ns, 0);
			sum->waited_ns += pg_atomic_exchange_u64(&counters->waited_ns, 0);
			sum->longest_wait_ns = Max(sum->longest_wait_ns, longest);
		}
	}
	sections->cpu_only = cpu_only;
	sections->measuring = true;
}

#endif							/* QLOG_METER */
