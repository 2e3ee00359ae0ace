/*
 * cron.c
 *		Cron expressions, on a clock without a time zone.
 *
 * A tick is a time that an expression matches. A wall time is what a clock in the schedule's zone
 * shows, counted in seconds since 1970.
 */
#include "pg/timetable/cron.h"

#include "port/pg_bitutils.h"
#include "utils/datetime.h"
#include "utils/formatting.h"

#define BIT(n) (UINT64CONST(1) << (n))
#define LAST_DAY BIT(0)
#define BLANKS " \t\r\n"
#define DIGITS "0123456789"
#define SHORT_NAME 3			/* letters, as in "mon" */

/* One of the five fields. */
typedef struct CronField
{
	const char *name;
	int			low;
	int			high;
	int			written_high;	/* Sunday is 7 as well as 0 */
	const char *names[MONTHS_PER_YEAR]; /* of the values, from the lowest on */
} CronField;

enum
{
	MINUTES, HOURS, DAYS, MONTHS, WEEKDAYS, FIELDS
};

static const CronField fields[FIELDS] = {
	{"minute", 0, 59, 59, {NULL}},
	{"hour", 0, 23, 23, {NULL}},
	{"day", 1, 31, 31, {NULL}},
	{"month", 1, 12, 12, {"january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december"}},
	{"weekday", 0, 6, 7, {"sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"}},
};

static const char *const nicknames[][2] = {
	{"hourly", "0 * * * *"},
	{"daily", "0 0 * * *"},
	{"midnight", "0 0 * * *"},
	{"weekly", "0 0 * * 0"},
	{"monthly", "0 0 1 * *"},
	{"yearly", "0 0 1 1 *"},
	{"annually", "0 0 1 1 *"},
};

/* Raise the error for an invalid argument "schedule". `detail` is a sentence that says why. */
void
qlog_cron_refuse(const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("invalid value for argument \"schedule\""),
			 errdetail_internal("%s", detail),
			 errhint("Write five fields as in \"0 6 * * MON-FRI\", a nickname such as \"@daily\", or an interval such as \"30 seconds\".")));
}

/* End the text at the first separator, and return what follows, or NULL if it has none. */
static char *
cron_cut(char *text, char separator)
{
	char	   *found = strchr(text, separator);

	if (found == NULL)
		return NULL;
	*found = '\0';
	return found + 1;
}

/* Return the number that the text consists of, or -1. */
static long
cron_number(const char *text)
{
	size_t		digits = strspn(text, DIGITS);

	if (digits == 0 || text[digits] != '\0')
		return -1;
	return strtol(text, NULL, 10);
}

/* Return the value whose name is this word, in full or cut to at least three letters. Otherwise return -1. */
static int
cron_named_value(const CronField *field, const char *word)
{
	size_t		len = strlen(word);

	for (int i = 0; i < (int) lengthof(field->names) && field->names[i] != NULL; i++)
	{
		if (len >= SHORT_NAME && strncmp(word, field->names[i], len) == 0)
			return field->low + i;
	}
	return -1;
}

/*
 * Parse one value of a field, which is a number or a name such as "jan" or "monday", and return
 * its number. The text is in lower case. Raises an error if it is invalid.
 */
static int
cron_value(const CronField *field, const char *text)
{
	long		number = cron_number(text);

	if (number < 0)
		number = cron_named_value(field, text);
	if (number < field->low || number > field->written_high)
		qlog_cron_refuse(psprintf("The %s must be from %d to %d, not \"%s\".", field->name, field->low, field->written_high, text));
	return (int) number;
}

/* Is this "L" or "$" for the last day of the month? The text is in lower case. */
static bool
cron_is_last_day(const CronField *field, const char *text)
{
	return field == &fields[DAYS] && (strcmp(text, "l") == 0 || strcmp(text, "$") == 0);
}

/*
 * Parse an item such as 5, 9-17 or 10/15 into a mask with a bit for each value. A range such as
 * 22-2 wraps around the end of the field.
 */
static uint64
cron_item(const CronField *field, char *item)
{
	int			size = field->high - field->low + 1;
	const char *step_text = cron_cut(item, '/');
	const char *last_text = cron_cut(item, '-');
	long		step = step_text == NULL ? 1 : cron_number(step_text);
	bool		is_star = strcmp(item, "*") == 0;
	bool		is_only_step = item[0] == '\0' && step_text != NULL;
	int			first = field->low;
	int			last = field->high;
	uint64		values = 0;

	if (last_text != NULL)
	{
		/* A range, which may end with the last day of the month. */
		first = cron_value(field, item);
		if (!cron_is_last_day(field, last_text))
			last = cron_value(field, last_text);
	}
	else if (!is_star && !is_only_step)
	{
		/* One value. With a step, it begins a range up to the end of the field. */
		first = cron_value(field, item);
		if (step_text == NULL)
			last = first;
	}
	if (step < 1 || step > size)
		qlog_cron_refuse(psprintf("The step of the %s must be from 1 to %d.", field->name, size));

	/*
	 * Set a bit for each step. A range that wraps around is counted on past the end of the field,
	 * and the modulo brings those values back. It also turns weekday 7 into 0.
	 */
	if (last < first)
		last += size;
	for (int value = first; value <= last; value += (int) step)
		values |= BIT(field->low + (value - field->low) % size);
	return values;
}

/* Parse a field, which is a list of items, into a mask with a bit for each value. */
static uint64
cron_field(int number, const char *text)
{
	const CronField *field = &fields[number];
	uint64		values = 0;

	/* In the other fields, some programs take "?" for the time at which they have started. */
	if ((number == DAYS || number == WEEKDAYS) && strcmp(text, "?") == 0)
		text = "*";

	for (char *item = pstrdup(text), *next; item != NULL; item = next)
	{
		next = cron_cut(item, ',');
		values |= cron_is_last_day(field, item) ? LAST_DAY : cron_item(field, item);
	}
	return values;
}

/*
 * Could a word after the expected fields be another cron field, such as a weekday or a year?
 * Otherwise it is taken for the start of a command or a comment.
 */
static bool
cron_may_be_field(const char *word)
{
	if (cron_named_value(&fields[WEEKDAYS], pnstrdup(word, SHORT_NAME)) >= 0)
		return true;

	/* Otherwise it must have only the characters of a field. A leading "#" begins a comment. */
	return word[0] != '#' && word[strspn(word, "0123456789*?,-/#+l")] == '\0';
}

/* Is this word the name of a time zone? PostgreSQL would take many words with digits for POSIX rules. */
static bool
cron_is_zone(const char *word)
{
	return word[strspn(word, "abcdefghijklmnopqrstuvwxyz/_")] == '\0' && word[0] != '/' && pg_tzset(word) != NULL;
}

/*
 * If there are more words than `expected`, raise a specific error for common mistakes: a space in
 * a list, and a zone or a command after the times. The caller handles other cases.
 */
static void
cron_refuse_extra_words(char *const *words, int nwords, int expected)
{
	if (nwords <= expected)
		return;
	for (int i = 0; i < expected; i++)
	{
		char		before_space = words[i][strlen(words[i]) - 1];
		char		after_space = words[i + 1][0];

		if (strchr(",-", before_space) != NULL || strchr(",-", after_space) != NULL)
			qlog_cron_refuse("A list or a range must not contain a space.");
	}
	if (cron_is_zone(words[expected]))
		qlog_cron_refuse("A time zone must not follow the times. Pass it as the argument \"time_zone\".");
	if (!cron_may_be_field(words[expected]))
		qlog_cron_refuse("A command or a comment must not follow the times. A schedule only pushes a message, and a handler or a worker does the work.");
}

/* Is this field written as "*", as a star with a step of 1, or as "?", so that it restricts nothing? */
static bool
cron_is_any(const char *field)
{
	return strcmp(field, "*") == 0 || strcmp(field, "*/1") == 0 || strcmp(field, "?") == 0;
}

/* Join five fields. Raises an error if they are no valid expression, so that no hint suggests one. */
static const char *
cron_suggest(char *const *words)
{
	const char *text = psprintf("%s %s %s %s %s", words[MINUTES], words[HOURS], words[DAYS], words[MONTHS], words[WEEKDAYS]);
	QlogCron	cron;

	qlog_cron_parse(text, &cron);
	return asc_toupper(text, strlen(text));
}

/* If the second and the five fields after it tick at a fixed distance, return that in seconds. Otherwise return 0. */
static long
cron_period_in_minute(char *const *words)
{
	const char *second = words[0];
	long		step = 0;

	for (int i = 1; i <= FIELDS; i++)
	{
		if (!cron_is_any(words[i]))
			return 0;
	}
	if (strcmp(second, "*") == 0)
		step = 1;
	else if (strncmp(second, "*/", 2) == 0 || strncmp(second, "0/", 2) == 0)
		step = cron_number(second + 2);
	return step > 0 && SECS_PER_MINUTE % step == 0 ? step : 0;
}

/*
 * Raise the error for six or seven fields, with the equal schedule as its hint if there is one.
 * Spring, Quartz and qlog's runners begin with the second. AWS begins with the minute instead.
 * The year comes last.
 */
static _Noreturn void
cron_refuse_second_and_year(char *const *words, int nwords)
{
	/* Only the day and the weekday can be "?", so its place shows that there is no second. */
	bool		has_second = nwords == FIELDS + 2 ||
		(strcmp(words[DAYS], "?") != 0 && strcmp(words[WEEKDAYS], "?") != 0 && cron_number(words[FIELDS]) < 1970);
	bool		has_year = !has_second || nwords == FIELDS + 2;
	char	   *const *five = has_second ? words + 1 : words;
	const char *hint;

	if (has_year && !cron_is_any(words[nwords - 1]))
		hint = psprintf("For these times in every year, write \"%s\".", cron_suggest(five));
	else if (!has_second || cron_number(words[0]) == 0)
		hint = psprintf("The equal schedule is \"%s\".", cron_suggest(five));
	else if (cron_period_in_minute(words) > 0)
		hint = psprintf("The equal schedule is the interval \"%ld s\".", cron_period_in_minute(words));
	else
		hint = psprintf("No schedule is equal. For one tick at the start of each of these minutes, write \"%s\".", cron_suggest(five));

	if (!cron_is_any(five[DAYS]) && !cron_is_any(five[WEEKDAYS]))
		hint = psprintf("%s Check the days: here either the day or the weekday suffices, but Spring demands both.", hint);
	if (strpbrk(five[WEEKDAYS], DIGITS) != NULL)
		hint = psprintf("%s Check the weekday: Sunday is 0 here, but 1 in Quartz and AWS.", hint);
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("invalid value for argument \"schedule\""),
			 errdetail("Fields for the second and the year are not supported."),
			 errhint("%s", hint)));
}

/*
 * Raise an error for a wrong number of fields, and for syntax that Quartz or the runners of qlog's
 * client libraries accept, but pg_cron does not. The words are in lower case.
 */
static void
cron_refuse_other_forms(char *const *words, int nwords)
{
	cron_refuse_extra_words(words, nwords, FIELDS);
	if (nwords == FIELDS + 1 || nwords == FIELDS + 2)
		cron_refuse_second_and_year(words, nwords);
	if (nwords != FIELDS)
		qlog_cron_refuse("A cron expression has five fields: minute, hour, day, month and weekday.");
	if (strchr(words[DAYS], 'w') != NULL)
		qlog_cron_refuse("\"W\" for the nearest workday is not supported.");
	if (strpbrk(words[WEEKDAYS], "#l") != NULL)
		qlog_cron_refuse("\"#\" and \"L\" for a weekday in one week of the month are not supported.");
	if (words[WEEKDAYS][0] == '+')
		qlog_cron_refuse("\"+\" before the weekday is not supported.");
}

/*
 * Does the expression match this date? As in cron, if both the day and the weekday are restricted,
 * either one is enough.
 */
static bool
cron_runs_on(const QlogCron *cron, int julian_day)
{
	int			year,
				month,
				day;
	bool		is_last_day;
	bool		by_day;
	bool		by_weekday = (cron->weekdays & BIT(j2day(julian_day))) != 0;

	j2date(julian_day, &year, &month, &day);
	is_last_day = day == day_tab[isleap(year)][month - 1];
	by_day = (cron->days & BIT(day)) != 0;
	if (is_last_day && (cron->days & LAST_DAY) != 0)
		by_day = true;
	if ((cron->months & BIT(month)) == 0)
		return false;
	return cron->needs_both ? by_day && by_weekday : by_day || by_weekday;
}

/*
 * Does any date match the expression? Trying the leap year 2000 is enough, because it has every
 * date.
 */
static bool
cron_ever_runs(const QlogCron *cron)
{
	int			end = date2j(2001, 1, 1);

	for (int day = date2j(2000, 1, 1); day < end; day++)
	{
		if (cron_runs_on(cron, day))
			return true;
	}
	return false;
}

/*
 * Parse five cron fields, or a nickname such as @daily, into *cron. Raises an error for any other
 * text, and for an expression that matches no date.
 */
void
qlog_cron_parse(const char *text, QlogCron *cron)
{
	char	   *words[FIELDS + 3];
	int			nwords = 0;
	char	   *rest;
	char	   *word = strtok_r(asc_tolower(text, strlen(text)), BLANKS, &rest);

	/* Split the text. A few words too many are kept, so that the error can say what they are. */
	while (word != NULL && nwords < (int) lengthof(words))
	{
		words[nwords++] = word;
		word = strtok_r(NULL, BLANKS, &rest);
	}

	/*
	 * A nickname must stand alone, and is parsed as the five fields that it stands for. Its "@" is
	 * optional.
	 */
	for (size_t i = 0; nwords > 0 && i < lengthof(nicknames); i++)
	{
		if (strcmp(words[0] + (words[0][0] == '@' ? 1 : 0), nicknames[i][0]) != 0)
			continue;
		cron_refuse_extra_words(words, nwords, 1);
		if (nwords == 1)
		{
			qlog_cron_parse(nicknames[i][1], cron);
			return;
		}
	}
	if (nwords > 0 && words[0][0] == '@')
		qlog_cron_refuse(psprintf("\"%s\" is not supported. The nicknames are @hourly, @daily, @midnight, @weekly, @monthly, @yearly and @annually.", text));
	cron_refuse_other_forms(words, nwords);
	cron->minutes = cron_field(MINUTES, words[MINUTES]);
	cron->hours = cron_field(HOURS, words[HOURS]);
	cron->days = cron_field(DAYS, words[DAYS]);
	cron->months = cron_field(MONTHS, words[MONTHS]);
	cron->weekdays = cron_field(WEEKDAYS, words[WEEKDAYS]);

	/* The day and the weekday are alternatives only if both are restricted. */
	cron->needs_both = cron_is_any(words[DAYS]) || cron_is_any(words[WEEKDAYS]);
	cron->runs_hourly = words[HOURS][0] == '*';
	if (!cron_ever_runs(cron))
		qlog_cron_refuse("The schedule would never tick, because none of its months has such a day.");
}

/*
 * Return the first wall time after `wall` that the expression matches. The loop ends because
 * qlog_cron_parse() refuses an expression that matches no date.
 */
int64
qlog_cron_after(const QlogCron *cron, int64 wall)
{
	int64		minute = wall / SECS_PER_MINUTE + 1;

	Assert(wall > 0);
	for (;;)
	{
		int64		hour = minute / MINS_PER_HOUR;
		int64		day = hour / HOURS_PER_DAY;

		/* Shift out the hours and minutes that have passed, so that bit 0 is the current one. */
		uint64		hours_left = cron->hours >> (hour % HOURS_PER_DAY);
		uint64		minutes_left = cron->minutes >> (minute % MINS_PER_HOUR);
		bool		hour_matches = (hours_left & 1) != 0;

		/* Skip a day, or else an hour, that has no match left. Otherwise take its next minute. */
		if (hours_left == 0 || !cron_runs_on(cron, UNIX_EPOCH_JDATE + (int) day))
			minute = (day + 1) * HOURS_PER_DAY * MINS_PER_HOUR;
		else if (!hour_matches || minutes_left == 0)
			minute = (hour + 1) * MINS_PER_HOUR;
		else
			return (minute + pg_rightmost_one_pos64(minutes_left)) * SECS_PER_MINUTE;
	}
}
