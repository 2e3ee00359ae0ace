"""Cron expressions, on a wall clock without a zone.

Cron libraries disagree with each other, and with their own earlier versions. Runners in two languages must push the same
ticks, so lib/cron.js of the Node.js package has the same rules, and one table of cases tests both.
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
    words: tuple[str, ...] = ()


SECOND, MINUTE, HOUR = Field("second", 0, 59), Field("minute", 0, 59), Field("hour", 0, 23)
DAY, YEAR = Field("day", 1, 31), Field("year", 1970, 2199)
MONTH = Field(
    "month",
    1,
    12,
    ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"),
)
WEEKDAY = Field("weekday", 0, 6, ("sun", "mon", "tue", "wed", "thu", "fri", "sat"))

_NICKNAMES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_ANY_DAY = ("*", "?", "*/1")


def _number(field: Field, text: str) -> int:
    if text in field.words:
        return field.low + field.words.index(text)
    high = 7 if field is WEEKDAY else field.high  # Sunday is 7 as well as 0.
    if not re.fullmatch("[0-9]+", text) or not field.low <= int(text) <= high:
        raise ValueError(f"the {field.name} must be from {field.low} to {high}, not '{text}'")
    return int(text)


def _values(field: Field, text: str) -> list[int]:
    """Expand a list of numbers, ranges and steps. A range such as 22-2 wraps around."""
    size = field.high - field.low + 1
    values: set[int] = set()
    for item in text.split(","):
        if not (match := re.fullmatch(r"(?:\*|(\w+)(?:-(\w+))?)(?:/([0-9]+))?", item)):
            raise ValueError(f"'{item}' is no {field.name}")
        start, end, step = match.groups()
        first = _number(field, start) if start else field.low
        if end:
            last = _number(field, end)
        else:
            last = first if start and not step else field.high
        if not 1 <= int(step or 1) <= size:
            raise ValueError(f"the step of the {field.name} must be from 1 to {size}")
        if last < first:
            if field is YEAR:
                raise ValueError(f"the years '{item}' run backwards")
            last += size
        values.update(
            field.low + (value - field.low) % size
            for value in range(first, last + 1, int(step or 1))
        )
    return sorted(values)


def _last_day(day: date) -> int:
    return calendar.monthrange(day.year, day.month)[1]


def _is_nearest_workday(day: date, wanted: int) -> bool:
    """Saturday gives way to Friday and Sunday to Monday, unless that would leave the month."""
    if wanted > _last_day(day):
        return False
    weekday = day.replace(day=wanted).weekday()
    if weekday == calendar.SATURDAY:
        wanted += -1 if wanted > 1 else 2
    elif weekday == calendar.SUNDAY:
        wanted += 1 if wanted < _last_day(day) else -2
    return day.day == wanted


def _day_test(item: str) -> DayTest:
    if item == "l":
        return lambda day: day.day == _last_day(day)
    if item == "lw":
        return lambda day: _is_nearest_workday(day, _last_day(day))
    if match := re.fullmatch("([0-9]+)w|w([0-9]+)", item):
        wanted = _number(DAY, match[1] or match[2])
        return lambda day: _is_nearest_workday(day, wanted)
    days = _values(DAY, re.sub(r"-l\b", "-31", item))
    return lambda day: day.day in days


def _weekday_test(item: str) -> DayTest:
    """The last Friday is 5L, L5 or 5#L, and the second is 5#2."""
    if match := re.fullmatch("l(.+)|([^#]+)l", item):
        item = f"{match[1] or match[2]}#l"
    if not (match := re.fullmatch("([^#]+)(?:#([1-5l]))?", item)):
        raise ValueError(f"'{item}' is no weekday")
    weekdays, week = _values(WEEKDAY, match[1]), match[2]

    def is_in_week(day: date) -> bool:
        return day.day + 7 > _last_day(day) if week == "l" else (day.day + 6) // 7 == int(week)

    return lambda day: day.isoweekday() % 7 in weekdays and (not week or is_in_week(day))


class Cron:
    def __init__(self, text: str) -> None:
        """Raises ValueError with the cause."""
        text = text.strip().lower()
        fields = _NICKNAMES.get(text, text).split()
        if not 5 <= len(fields) <= 7:
            raise ValueError("it needs five fields: minute, hour, day, month and weekday")
        if len(fields) == 5:
            fields.insert(0, "0")
        second, minute, hour, day, month, weekday, year = [*fields, "*"][:7]
        self.runs_hourly = hour.startswith("*")
        self._seconds = _values(SECOND, second)
        self._minutes_of_day = [
            60 * h + m for h in _values(HOUR, hour) for m in _values(MINUTE, minute)
        ]
        self._months, self._years = _values(MONTH, month), _values(YEAR, year)
        self._days = [_day_test(item) for item in ("*" if day == "?" else day).split(",")]
        self._weekdays = [
            _weekday_test(item)
            for item in ("*" if weekday == "?" else weekday.removeprefix("+")).split(",")
        ]

        # As in cron, either field suffices if both name days. A plus before the weekday asks for both.
        self._needs_both = day in _ANY_DAY or weekday in _ANY_DAY or weekday.startswith("+")

    def _runs_on(self, day: date) -> bool:
        if day.month not in self._months or day.year not in self._years:
            return False
        matches = [any(test(day) for test in tests) for tests in (self._days, self._weekdays)]
        return all(matches) if self._needs_both else any(matches)

    def _first_time(self, earliest: int) -> int | None:
        """Return the first time of day from the earliest on, both in seconds."""
        at = bisect_left(self._minutes_of_day, earliest // 60)
        times = (
            60 * minute + second
            for minute in self._minutes_of_day[at : at + 2]
            for second in self._seconds
        )
        return next((each for each in times if each >= earliest), None)

    def after(self, wall: datetime) -> datetime | None:
        """Return the next time on the wall, or None if no other will come."""
        day, earliest = wall.date(), 3600 * wall.hour + 60 * wall.minute + wall.second + 1
        while day.year <= self._years[-1]:
            if self._runs_on(day) and (seconds := self._first_time(earliest)) is not None:
                return datetime.combine(day, time()) + timedelta(seconds=seconds)
            day, earliest = day + timedelta(days=1), 0
        return None
