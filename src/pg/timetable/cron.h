/*
 * cron.h
 *		Cron expressions, on a clock without a time zone.
 *
 * The rules are those of the runners (src/clients), so that one text has the same ticks in both. A
 * wall time is what a clock in the schedule's zone shows, as seconds since 1970.
 */
#ifndef QLOG_TIMETABLE_CRON_H
#define QLOG_TIMETABLE_CRON_H

#include "postgres.h"

/* An expression. Each set has bit n for the value n. */
typedef struct QlogCron
{
	uint64		minutes;
	uint64		hours;
	uint64		days;			/* bit 0 is the last day of the month */
	uint64		months;
	uint64		weekdays;		/* Sunday is 0 */
	bool		needs_both;		/* otherwise the day or the weekday suffices */
	bool		runs_hourly;	/* the hour begins with a star */
} QlogCron;

/* Raise 22023 for the text of a schedule. `detail` must be a whole sentence. */
extern _Noreturn void qlog_cron_refuse(const char *detail);

/* Read five fields or a nickname such as @daily or daily. Raises 22023 for anything else, and if no date matches. */
extern void qlog_cron_parse(const char *text, QlogCron *cron);

/* Return the first matching wall time after this one, which must be positive. */
extern int64 qlog_cron_after(const QlogCron *cron, int64 wall);

#endif							/* QLOG_TIMETABLE_CRON_H */
