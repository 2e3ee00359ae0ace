/*
 * misread.c
 *		Texts that qlog would not read as they are meant (misread.h).
 *
 * Users bring schedules and time zones from crontabs, systemd and calendars. PostgreSQL accepts
 * some of them with another meaning: "03:00" is an interval of three hours, not a time of day.
 * This file recognizes such texts, and words the advice for them.
 */
#include "pg/timetable/misread.h"

#include "lib/stringinfo.h"
#include "utils/datetime.h"

#include "pg/timetable/cron.h"

#define BLANKS " \t\r\n"
#define DIGITS "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

/* The zones of tzdata run from Etc/GMT+12 in the west to Etc/GMT-14 in the east. */
#define ETC_WEST_MAX 12
#define ETC_EAST_MAX 14

/* Does the text have no other characters than these? */
static bool
misread_consists_of(const char *text, const char *characters)
{
	return text[strspn(text, characters)] == '\0';
}

/* Does the text begin like an interval in ISO 8601, such as "PT5M" or "P1D"? */
static bool
misread_is_iso(const char *text)
{
	return text[0] == 'P' && (text[1] == 'T' || isdigit((unsigned char) text[1]));
}

/* Does "am" or "pm" follow a number, as in "3am" and "daily at 9 pm"? */
static bool
misread_has_am_or_pm(const char *text)
{
	for (const char *at = strpbrk(text, DIGITS); at != NULL; at = strpbrk(at + 1, DIGITS))
	{
		const char *word = at + 1 + strspn(at + 1, BLANKS);

		if (strspn(word, LETTERS) == 2 && (pg_strncasecmp(word, "am", 2) == 0 || pg_strncasecmp(word, "pm", 2) == 0))
			return true;
	}
	return false;
}

/*
 * Raise a specific error for a schedule's text that sets a variable, or looks like a date or a
 * bare time of day.
 */
void
qlog_misread_refuse_foreign(const char *text)
{
	const char *first = text +strspn(text, BLANKS);
	const char *colon = strchr(text, ':');
	bool		has_one_colon = colon != NULL && colon == strrchr(text, ':');
	bool		begins_with_assignment = memchr(first, '=', strcspn(first, BLANKS)) != NULL;
	bool		begins_with_year = strspn(first, DIGITS) == 4 && first[0] != '0' && first[4] == '-';

	if (begins_with_assignment)
		qlog_cron_refuse("A variable such as CRON_TZ is not supported. Pass the zone as the argument \"time_zone\".");
	if (begins_with_year)
		qlog_cron_refuse("It looks like a date, but a schedule repeats. For a single time, push a message with a delay.");

	/* PostgreSQL would take "03:00" for three hours. Its own text of an interval has seconds too. */
	if ((has_one_colon && misread_consists_of(text, DIGITS ": ")) || (colon == NULL && misread_has_am_or_pm(text)))
		qlog_cron_refuse("It looks like a time of day. Write \"0 3 * * *\" for each day at 03:00, or \"3 hours\" for an interval.");
}

/*
 * If the word begins with the name of a weekday, append that to `weekdays`, the weekday field of a
 * suggested cron expression. `ends_range` joins it with "-" instead of ",", as in "MON-FRI".
 */
static void
misread_add_weekday(StringInfo weekdays, const char *word, bool ends_range)
{
	static const char *const names[] = {"SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"};

	/* "month" begins like "Monday". */
	if (pg_strncasecmp(word, "month", strlen("month")) == 0)
		return;
	for (size_t i = 0; i < lengthof(names); i++)
	{
		if (pg_strncasecmp(word, names[i], strlen(names[i])) != 0)
			continue;
		if (weekdays->len > 0)
			appendStringInfoChar(weekdays, ends_range ? '-' : ',');
		appendStringInfoString(weekdays, names[i]);
	}
}

/*
 * Check whether the text of an interval is really meant as a time of day, such as "Mon 09:00" or
 * "9:30 pm". That is so if it has a word which is not the unit of a number. Returns a sentence of
 * advice for the user, or NULL for an ordinary interval.
 *
 * Such words are overwritten with blanks in `interval`. PostgreSQL 15 ignores them, so a schedule
 * that is already stored keeps that reading.
 */
const char *
qlog_misread_time_of_day(char *interval)
{
	enum
	{
		AFTER_WORD, AFTER_NUMBER, AFTER_CLOCK
	}			place = AFTER_WORD; /* the kind of the previous token */
	const char *clock = NULL;
	bool		begins_with_word = strspn(interval + strspn(interval, BLANKS), LETTERS) > 0;
	bool		has_stray_word = false;
	bool		is_morning = false;
	bool		is_afternoon = false;
	long		hour;
	long		minute;
	StringInfoData weekdays;

	/* An ISO 8601 interval is fine, and so is one that begins with no word and has no colon. */
	if (misread_is_iso(interval + strspn(interval, BLANKS)))
		return NULL;
	if (!begins_with_word && strchr(interval, ':') == NULL)
		return NULL;

	/* Find the clock time, and blank out each word that is no unit, such as "Mon" or "pm". */
	initStringInfo(&weekdays);
	for (char *at = interval; *at != '\0';)
	{
		size_t		digits = strspn(at, DIGITS ":");
		size_t		letters = strspn(at, LETTERS);

		if (digits > 0)
		{
			place = memchr(at, ':', digits) != NULL ? AFTER_CLOCK : AFTER_NUMBER;
			if (place == AFTER_CLOCK)
				clock = at;
		}
		else if (letters > 0)
		{
			/*
			 * In an interval, each word is the unit of the number before it. After a clock time,
			 * only hours are a unit, as in "1:30 hours".
			 */
			bool		is_unit = place == AFTER_NUMBER || (place == AFTER_CLOCK && pg_tolower(at[0]) == 'h');

			if (!is_unit)
			{
				bool		ends_range = at > interval && (at[-1] == '-' || at[-1] == '.');

				has_stray_word = true;
				if (letters == 2 && pg_strncasecmp(at, "am", 2) == 0)
					is_morning = true;
				if (letters == 2 && pg_strncasecmp(at, "pm", 2) == 0)
					is_afternoon = true;
				misread_add_weekday(&weekdays, at, ends_range);
				memset(at, ' ', letters);
			}
			place = AFTER_WORD;
		}
		at += Max(digits + letters, 1);
	}
	if (!has_stray_word)
		return NULL;
	if (clock == NULL)
		return "An interval begins with a number. A weekday or a time of day needs a cron expression.";

	/* Suggest the cron expression that was probably meant. */
	hour = strtol(clock, NULL, 10);
	minute = strtol(strchr(clock, ':') + 1, NULL, 10);
	if (is_morning && hour == HOURS_PER_DAY / 2)
		hour = 0;
	if (is_afternoon && hour < HOURS_PER_DAY / 2)
		hour += HOURS_PER_DAY / 2;
	if (hour >= HOURS_PER_DAY || minute < 0 || minute >= MINS_PER_HOUR)
		return "It looks like a time of day, which needs a cron expression.";
	return psprintf("It looks like a time of day. As a cron expression, that is \"%ld %ld * * %s\".",
					minute, hour, weekdays.len > 0 ? weekdays.data : "*");
}

/*
 * Check for a time zone that only looks like one of tzdata's "Etc/GMT" zones, such as
 * "Etc/GMT+02:00". Returns a sentence that says how PostgreSQL would read it, or NULL for any
 * other name.
 */
const char *
qlog_misread_zone(const char *name)
{
	const char *offset;

	if (pg_strncasecmp(name, "Etc/GMT", strlen("Etc/GMT")) != 0)
		return NULL;
	offset = name + strlen("Etc/GMT");
	if (offset[0] == '\0' || strcmp(offset, "0") == 0)
		return NULL;

	/* The offsets that tzdata has are read as they are meant. */
	for (int hours = 0; hours <= ETC_EAST_MAX; hours++)
	{
		char		digits[8];
		bool		has_sign = offset[0] == '-' || (offset[0] == '+' && hours <= ETC_WEST_MAX);

		snprintf(digits, sizeof(digits), "%d", hours);
		if (has_sign && strcmp(offset + 1, digits) == 0)
			return NULL;
	}
	return "PostgreSQL reads this time zone as a POSIX rule, in which a plus sign means west of Greenwich.";
}

/*
 * Find a time of day in the text of an interval, and return whether there is one. It has a colon,
 * as in "09:00:00" and "1 day 9:30". Or it is the whole text, as in "9.30 h", "0930 hrs" and
 * "09h30m", whose hour has a leading zero.
 */
static bool
misread_find_clock(const char *interval, int *hour, int *minute)
{
	const char *first = interval + strspn(interval, BLANKS);
	const char *colon = strchr(first, ':');
	size_t		digits = strspn(first, DIGITS);
	const char *hours = first;
	const char *minutes;

	if (colon != NULL)
	{
		for (hours = colon; hours > first && isdigit((unsigned char) hours[-1]);)
			hours--;
		*hour = (int) Min(strtol(hours, NULL, 10), HOURS_PER_DAY);
		minutes = colon + 1;
	}
	else if (digits == 2 && first[0] == '0' && pg_tolower(first[2]) == 'h')
	{
		*hour = atoi(first);
		minutes = first + 3;
	}
	else
	{
		const char *unit = first + strspn(first, DIGITS "." BLANKS);

		if (pg_tolower(unit[0]) != 'h' || !misread_consists_of(unit, LETTERS "." BLANKS))
			return false;
		if (digits == 4 && first[4] != '.')
			minutes = first + 2;
		else if (digits <= 2 && first[digits] == '.' && strspn(first + digits + 1, DIGITS) == 2)
			minutes = first + digits + 1;
		else
			return false;
		*hour = atoi(pnstrdup(hours, Min(digits, 2)));
	}
	*minute = atoi(pnstrdup(minutes, 2));
	return *hour < HOURS_PER_DAY && *minute < MINS_PER_HOUR;
}

/*
 * Tell the user if the text of a valid interval was probably meant otherwise. `seconds` is the
 * interval's length. This raises no error.
 */
void
qlog_misread_comment(const char *interval, int64 seconds)
{
	size_t		len = strlen(interval);
	bool		has_colon = strchr(interval, ':') != NULL;
	bool		is_iso = misread_is_iso(interval + strspn(interval, BLANKS));
	bool		has_unit = strpbrk(interval, LETTERS) != NULL && !is_iso;
	int			hour;
	int			minute;

	/* Warn of a last number without a unit, as in "1 h 30". */
	while (len > 0 && strchr(BLANKS, interval[len - 1]) != NULL)
		len--;
	if (has_unit && !has_colon && isdigit((unsigned char) interval[len - 1]))
		ereport(WARNING,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the last number of schedule \"%s\" has no unit, and is taken as seconds", interval),
				 errdetail("The schedule ticks every %lld seconds.", (long long) seconds),
				 errhint("Give each number a unit, as in \"1 h 30 min\".")));

	if (!is_iso && misread_find_clock(interval, &hour, &minute))
		ereport(WARNING,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("schedule \"%s\" is taken as an interval, not as a time of day", interval),
				 errdetail("The schedule ticks every %lld seconds.", (long long) seconds),
				 errhint("For that time of each day, write \"%d %d * * *\". For an interval, give each number a unit, as in \"1 h 30 min\".",
						 minute, hour)));
}
