"""Cron expressions, on a wall clock without a zone.

Cron libraries disagree with each other, and with their own earlier versions. Runners in two
languages must push the same ticks, so the Node.js package has the same rules, and one table of
cases tests both.
"""

from __future__ import annotations

import calendar
import re
from bisect import bisect_left
from datetime import date, datetime, time, timedelta
from typing import Callable, NamedTuple

DayTest = Callable[[date], bool]


class Field(NamedTuple):
    name: str
    low: int
    high: int
    words: tuple[str, ...] = ()  # the names of its values, from the lowest on

    @property
    def size(self) -> int:
        return self.high - self.low + 1


SECOND = Field("second", 0, 59)
MINUTE = Field("minute", 0, 59)
HOUR = Field("hour", 0, 23)
DAY = Field("day", 1, 31)
_MONTHS = "january february march april may june july august september october november december"
_WEEKDAYS = "sunday monday tuesday wednesday thursday friday saturday"
MONTH = Field("month", 1, 12, tuple(_MONTHS.split()))
WEEKDAY = Field("weekday", 0, 6, tuple(_WEEKDAYS.split()))
YEAR = Field("year", 1970, 2199)

# Sunday is 7 as well as 0. Any year may be written, although only those of YEAR have ticks.
_WRITTEN_LIMITS = {WEEKDAY: (0, 7), YEAR: (1, 9999)}

_NICKNAMES = {
    "hourly": "0 * * * *",
    "daily": "0 0 * * *",
    "midnight": "0 0 * * *",
    "weekly": "0 0 * * 0",
    "monthly": "0 0 1 * *",
    "yearly": "0 0 1 1 *",
    "annually": "0 0 1 1 *",
}
_ANY_DAY = ("*", "*/1")
_RANGE = r"(?:\*|(?=/)|(?P<first>\w+)(?:-(?P<last>\w+))?)(?:/(?P<step>[0-9]+))?"
_NEAREST_WORKDAY = "([0-9]+)w|w([0-9]+)"
_LAST_WEEK = "l"


def _number(field: Field, text: str) -> int:
    """Read one value of a field, which may be a name, in full or cut to at least three letters."""
    for index, word in enumerate(field.words):
        if len(text) >= 3 and word.startswith(text):
            return field.low + index

    # More may be written than the field's range: 7 for Sunday, and any year up to 9999.
    low, high = _WRITTEN_LIMITS.get(field, (field.low, field.high))
    if not re.fullmatch("[0-9]+", text) or not low <= int(text) <= high:
        raise ValueError(f"the {field.name} must be from {low} to {high}, not '{text}'")
    return int(text)


def _range(field: Field, item: str) -> range:
    """Read an item such as 5, 9-17, */5, /5 or 10/15. 22-2 runs past the field's end."""
    match = re.fullmatch(_RANGE, item)
    if not match:
        raise ValueError(f"'{item}' is no {field.name}")

    # "*" and "/5" start at the lowest value.
    first = _number(field, match["first"]) if match["first"] else field.low
    if match["last"]:
        last = _number(field, match["last"])
    elif match["first"] and not match["step"]:
        last = first  # It is a single value.
    elif field is YEAR:
        # An open range of years that starts after the last one must not run backwards.
        last = max(first, field.high)
    else:
        last = field.high
    step = int(match["step"] or 1)
    if not 1 <= step <= field.size:
        raise ValueError(f"the step of the {field.name} must be from 1 to {field.size}")
    if last < first:
        if field is YEAR:
            raise ValueError(f"the years '{item}' run backwards")
        last += field.size  # The caller wraps the values around.
    return range(first, last + 1, step)


def _values(field: Field, text: str) -> list[int]:
    """Expand a list of numbers, ranges and steps. What runs past the field's end wraps around."""
    values = {value for item in text.split(",") for value in _range(field, item)}
    if field is YEAR:  # Years do not wrap.
        return sorted(year for year in values if YEAR.low <= year <= YEAR.high)
    return sorted({field.low + (value - field.low) % field.size for value in values})


def _last_day(day: date) -> int:
    return calendar.monthrange(day.year, day.month)[1]


def _is_nearest_workday(day: date, wanted: int) -> bool:
    """Is this day the workday nearest to the day `wanted` of its month?

    Saturday gives way to Friday and Sunday to Monday, unless that would leave the month.
    """
    if wanted > _last_day(day):
        return False  # This month has no such day.
    weekday = day.replace(day=wanted).weekday()
    if weekday == calendar.SATURDAY:
        wanted += -1 if wanted > 1 else 2  # Saturday the 1st becomes Monday the 3rd.
    elif weekday == calendar.SUNDAY:
        # A Sunday that ends the month becomes Friday.
        wanted += 1 if wanted < _last_day(day) else -2
    return day.day == wanted


def _day_test(item: str) -> DayTest:
    """Read one item of the field for the day of the month. L is the last day, W a workday."""
    if item == "l":
        return lambda day: day.day == _last_day(day)
    if item == "lw":
        return lambda day: _is_nearest_workday(day, _last_day(day))
    workday = re.fullmatch(_NEAREST_WORKDAY, item)
    if workday:
        wanted = _number(DAY, workday[1] or workday[2])
        return lambda day: _is_nearest_workday(day, wanted)
    days = _numbered_days(item)
    return lambda day: day.day in days


def _numbered_days(item: str) -> list[int]:
    """Expand an item of the day field. One that depends on the month, such as L, has no numbers."""
    if item in ("l", "lw") or re.fullmatch(_NEAREST_WORKDAY, item):
        return []
    return _values(DAY, re.sub(r"-l\b", "-31", item))


class Weekdays:
    """One item of the weekday field. The second Friday is 5#2, and the last is 5L, L5 or 5#L."""

    def __init__(self, item: str) -> None:
        last = re.fullmatch("l(.+)|([^#]+)l", item)
        if last:  # Rewrite 5L and L5 as 5#L.
            item = f"{last[1] or last[2]}#{_LAST_WEEK}"
        match = re.fullmatch("(?P<weekdays>[^#]+)(?:#(?P<week>[1-5l]))?", item)
        if not match:
            raise ValueError(f"'{item}' is no weekday")
        self._weekdays = _values(WEEKDAY, match["weekdays"])
        self._week = match["week"]  # None for every week

    def includes(self, day: date) -> bool:
        """Is the day one of these weekdays, and in the right week of its month?"""
        if day.isoweekday() % 7 not in self._weekdays:  # Cron counts Sunday as 0.
            return False
        if self._week is None:
            return True
        if self._week == _LAST_WEEK:
            return day.day + 7 > _last_day(day)
        return (day.day + 6) // 7 == int(self._week)  # Days 1 to 7 are week 1, and so on.

    def days_of_week(self) -> list[int]:
        """Return the days of the month on which this item's week may lie, such as 8 to 14 for #2.

        Return [] if the item names no week.
        """
        if self._week is None:
            return []
        if self._week == _LAST_WEEK:
            return list(range(22, 32))  # It begins on the 22nd in the shortest month.
        first = 7 * int(self._week) - 6
        return list(range(first, min(first + 6, 31) + 1))

    def has_week_within(self, days: set[int]) -> bool:
        """Does this item name a week, which in a month of 31 days lies within these days?"""
        week = self.days_of_week()[-7:]
        return bool(week) and days.issuperset(week)


def _only_repeat_weeks(days: set[int], weekdays: list[Weekdays]) -> bool:
    """Does the day field only repeat the weeks that the weekdays name, as in "1-7 * MON#1"?

    It must cover each named week, and either have no day outside those weeks or have all 31. Any
    other day field adds days on which the schedule is meant to tick.
    """
    in_weeks = {day for item in weekdays for day in item.days_of_week()}
    adds_no_day = len(days) == 31 or days <= in_weeks
    return adds_no_day and all(item.has_week_within(days) for item in weekdays)


def _seven_fields(text: str) -> list[str]:
    """Split an expression, add the second and the year if it has none, and read ? as *."""
    text = text.strip().lower()
    fields = _NICKNAMES.get(text.removeprefix("@"), text).split()
    if not 5 <= len(fields) <= 7:
        raise ValueError("it needs five fields: minute, hour, day, month and weekday")
    if len(fields) == 6 and fields[4:] == ["?", "*"]:
        # AWS writes six fields that end with the weekday and the year. We would read its minute as
        # the second and its hour as the minute, and tick 24 times as often.
        raise ValueError("'?' is no month; six fields begin with the second, and have no year")
    if len(fields) == 5:
        fields.insert(0, "0")  # The second is 0.
    if len(fields) == 6:
        fields.append("*")  # Any year will do.
    return [field.replace("?", "*") for field in fields]


class Cron:
    def __init__(self, text: str) -> None:
        """Read an expression, or raise ValueError with the cause."""
        second, minute, hour, day, month, weekday, year = _seven_fields(text)

        # When summer time ends, an hour comes twice. Only such a schedule ticks both times.
        self.runs_hourly = hour.startswith("*")
        self._seconds = _values(SECOND, second)
        hours, minutes = _values(HOUR, hour), _values(MINUTE, minute)
        self._minutes_of_day = [60 * h + m for h in hours for m in minutes]
        self._months = _values(MONTH, month)
        self._years = _values(YEAR, year)
        self._weekdays = [Weekdays(item) for item in weekday.removeprefix("+").split(",")]

        # "1-7 * MON#1" means the first Monday. But a date ticks if either field matches, so each of
        # the days 1 to 7 would tick. A day field that only repeats the week is thus ignored.
        days = {number for item in day.split(",") for number in _numbered_days(item)}
        if weekday[0] != "+" and _only_repeat_weeks(days, self._weekdays):
            day = "*"
        self._days = [_day_test(item) for item in day.split(",")]

        # As in cron, a date must match only one of the fields day and weekday if both are
        # restricted. A "+" before the weekday demands both. So does a "*", which matches always.
        self._needs_both = day in _ANY_DAY or weekday in _ANY_DAY or weekday.startswith("+")

    def _runs_on(self, day: date) -> bool:
        if day.month not in self._months or day.year not in self._years:
            return False
        by_day = any(test(day) for test in self._days)
        by_weekday = any(item.includes(day) for item in self._weekdays)
        return (by_day and by_weekday) if self._needs_both else (by_day or by_weekday)

    def _first_time(self, earliest: int) -> int | None:
        """Return the first time of day from the earliest on, both in seconds since midnight."""
        start = bisect_left(self._minutes_of_day, earliest // 60)

        # Two minutes are enough to look at. The first may be the minute of `earliest`, with all its
        # scheduled seconds already past, but the second lies wholly after `earliest`.
        for minute in self._minutes_of_day[start:][:2]:
            for second in self._seconds:
                if 60 * minute + second >= earliest:
                    return 60 * minute + second
        return None

    def after(self, wall: datetime) -> datetime | None:
        """Return the first matching time after `wall`, or None. Both are local, without a zone."""
        day = wall.date()
        earliest = 3600 * wall.hour + 60 * wall.minute + wall.second + 1

        # The list is empty if all years of the expression are out of range.
        while self._years and day.year <= self._years[-1]:
            seconds = self._first_time(earliest) if self._runs_on(day) else None
            if seconds is not None:
                return datetime.combine(day, time()) + timedelta(seconds=seconds)
            day += timedelta(days=1)
            earliest = 0  # On later days, any time will do.
        return None
