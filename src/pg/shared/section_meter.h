/*
 * section_meter.h
 *		Measuring the three sections through which all processes pass one at a time.
 *
 * Without QLOG_METER these calls compile to nothing. With it, they measure from the first
 * qlog_sections_take() on. None of them raises an error or takes a lock.
 */
#ifndef QLOG_SHARED_SECTION_METER_H
#define QLOG_SHARED_SECTION_METER_H

#include "postgres.h"

#ifdef QLOG_METER

typedef enum QlogSection
{
	QLOG_SECTION_STATE,			/* the state lock */
	QLOG_SECTION_WRITE,			/* the write lock */
	QLOG_SECTION_TURN,			/* the turn in the WAL */
	QLOG_SECTION_COUNT
} QlogSection;

/* The figures of one section, for all processes together. */
typedef struct QlogSectionSum
{
	uint64		holds;			/* exclusive ones */
	uint64		held_ns;
	uint64		waited_ns;		/* spinning or asleep, whether or not a hold followed */
	uint64		longest_wait_ns;
} QlogSectionSum;

extern Size qlog_sections_size(void);
extern void qlog_sections_init(void *block, bool fresh);

/* This process begins to wait for the section. */
extern void qlog_section_wait(QlogSection section);

/* The wait is over, but no exclusive hold follows: the process only reads, or another has done its work. */
extern void qlog_section_pass(QlogSection section);

/* The wait is over, and the process has the section to itself until qlog_section_leave(). */
extern void qlog_section_enter(QlogSection section);
extern void qlog_section_leave(QlogSection section);

/*
 * Add up all processes, and begin to measure anew. With cpu_only, a hold from now on counts for no
 * more than its CPU time. That leaves out a loss of the processor, but costs two system calls.
 */
extern void qlog_sections_take(QlogSectionSum sums[QLOG_SECTION_COUNT], bool cpu_only);

#else

#define qlog_section_wait(section) ((void) 0)
#define qlog_section_pass(section) ((void) 0)
#define qlog_section_enter(section) ((void) 0)
#define qlog_section_leave(section) ((void) 0)

#endif							/* QLOG_METER */

#endif							/* QLOG_SHARED_SECTION_METER_H */
