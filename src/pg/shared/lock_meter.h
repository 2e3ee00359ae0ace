/*
 * lock_meter.h
 *		Tracking and measuring the holds of the state lock, by calling function.
 *
 * The wrappers of the state lock call in here.  Without QLOG_METER these calls compile to nothing.
 * A debug build defines it. So does a benchmark, whose holds must not include assertions.
 */
#ifndef QLOG_SHARED_LOCK_METER_H
#define QLOG_SHARED_LOCK_METER_H

#include "postgres.h"

#include "storage/spin.h"

#include "core/state/state.h"

#ifdef QLOG_METER

#define QLOG_METER_CALLERS 512	/* well above the number of functions that take the lock */

/*
 * The holds of one function. The strings are constants of the library, which all processes map at
 * one address.
 */
typedef struct QlogMeterRow
{
	const char *file;
	const char *function;		/* NULL = the row is free */
	uint64		holds;
	uint64		slow_holds;		/* that took more than a millisecond of CPU time */
	uint64		max_steps;
	uint64		max_cpu_us;		/* not necessarily of the hold with most steps */
	uint64		max_faults;		/* page faults; likewise */
	uint64		exclusive_ns;	/* of all exclusive holds together */
} QlogMeterRow;

/*
 * In shared memory. Reading the CPU clock is a system call, so holds are not timed until a test
 * asks for it.
 */
typedef struct QlogMeter
{
	slock_t		mutex;			/* guards the rows */
	bool		timing;
	QlogMeterRow rows[QLOG_METER_CALLERS];	/* a hash table by function */
} QlogMeter;

/* Set up a zeroed meter, in the postmaster. */
extern void qlog_meter_init(QlogMeter *shared);

/*
 * Recovery is over and the state is about to be shared: its lock assertions are checked from now
 * on.
 */
extern void qlog_meter_watch(QcState *st);

/* The named function has just taken the state lock. */
extern void qlog_meter_begin(QcLockMode mode, const char *file, const char *function);

/* The state lock is about to be released.  Never raises. */
extern void qlog_meter_end(void);

/* The steps of this process in all its holds so far. Taking the lock counts as one. */
extern uint64 qlog_meter_own_steps(void);

/* Copy all rows, free ones included, and begin to measure anew. */
extern void qlog_meter_take(QlogMeterRow rows[QLOG_METER_CALLERS]);

#else

#define qlog_meter_init(shared) ((void) 0)
#define qlog_meter_watch(st) ((void) 0)
#define qlog_meter_begin(mode, file, function) ((void) 0)
#define qlog_meter_end() ((void) 0)

#endif							/* QLOG_METER */

#endif							/* QLOG_SHARED_LOCK_METER_H */
