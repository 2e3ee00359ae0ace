/*
 * misread.h
 *		Texts that people bring from crontabs, systemd and calendars, and that qlog would not read as they are meant.
 *
 * Version 1.5 has stored some of them. Those keep their reading, so the caller decides whether to refuse them.
 */
#ifndef QLOG_TIMETABLE_MISREAD_H
#define QLOG_TIMETABLE_MISREAD_H

#include "postgres.h"

/* Raise 22023 for a text that no version has accepted, if it is a date, a bare time of day, or sets a variable. */
extern void qlog_misread_refuse_foreign(const char *text);

/*
 * Is this interval really a time of day, such as "Mon 09:00"? If so, return a sentence with the cron expression,
 * and overwrite the words that PostgreSQL 15 passes over with blanks. Otherwise return NULL.
 */
extern const char *qlog_misread_time_of_day(char *interval);

/* Does this name only look like a zone of tzdata, as "Etc/GMT+02:00" does? If so, return a sentence that says why. */
extern const char *qlog_misread_zone(const char *name);

/* Give a warning if a valid interval of so many seconds may have been meant otherwise. */
extern void qlog_misread_comment(const char *interval, int64 seconds);

#endif							/* QLOG_TIMETABLE_MISREAD_H */
