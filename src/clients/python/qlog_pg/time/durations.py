"""Durations, as text for the server and as seconds for the client's own timers."""

from __future__ import annotations

import contextlib
import functools
import logging
import math
import re
import time
from datetime import timedelta
from typing import Union

Duration = Union[timedelta, str]

# These match a text in only one way, or a Retry-After header could keep a match busy for hours.
_NUMBER = r"(?:\d+(?:\.\d*)?|\.\d+)"
_NUMBER_WITH_UNIT = rf"({_NUMBER})\s*([a-z]+)\s*"
_ISO_8601 = rf"p(?P<days>(?:{_NUMBER}[wd])*)(?:t(?P<time>(?:{_NUMBER}[hms])+))?"
_CLOCK = r"(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$"
_SECONDS_OF_UNITS = {
    "ms|msecs?|milliseconds?": 0.001,
    "s|secs?|seconds?": 1,
    "m|mins?|minutes?": 60,
    "h|hrs?|hours?": 3600,
    "d|days?": 86400,
    "w|weeks?": 604800,
}

# PostgreSQL reads "1,5h" as 29 hours, and the last number of "1h30" as seconds. Only after minutes
# is that what the writer meant.
_SECONDS_AFTER_MINUTES = rf"(?<![a-z])(?:m|mins?|minutes?)\s*{_NUMBER}$"
_AMBIGUOUS = rf"\d,\d|(?:[a-z]\s*|\d\s+){_NUMBER}$"

_WAIT_MAX = 365 * 86400  # seconds, as in queue_nack and job_fail_step

# A number counts as a point in time only within so many seconds of now. So the usual ways to say
# "for ever", such as 1e9, remain durations.
_NEAR_NOW = 5 * 365 * 86400


def point_in_time_error(name: str, duration: object) -> ValueError:
    return ValueError(
        f'{name} must be a timedelta or a string such as "30 s", but {duration!r} is a point in '
        "time; give that as a datetime, to job.sleep() or as deliver_at"
    )


def _is_point_in_time(number: float) -> bool:
    """Is this plainly a count of seconds or milliseconds since 1970?"""
    now = time.time()
    is_near = any(abs(seconds - now) < _NEAR_NOW for seconds in (number, number / 1000))
    return is_near and number > _NEAR_NOW  # A test may have set the clock to 1970.


@functools.lru_cache(maxsize=None)
def _warn_of_missing_unit(name: str) -> None:
    """Warn that the option `name` has no unit. lru_cache limits this to once for each option."""
    with contextlib.suppress(Exception):  # A log handler of the application may fail.
        logging.getLogger("qlog").warning(
            "%s has no unit, and is taken as seconds; "
            'write a string such as "30 s" or "500 ms", or a timedelta',
            name,
        )


def _spelled_out(text: str) -> str:
    """Rewrite "PT5M", "00:05:00" and "1m30" as numbers with units."""
    text = text.strip().lower()
    iso = re.fullmatch(_ISO_8601, text)
    if iso:
        return iso["days"] + (iso["time"] or "")
    text = re.sub(_CLOCK, r"\1h\2m\3s", text)
    return re.sub(_SECONDS_AFTER_MINUTES, r"\g<0>s", text)


def as_text(name: str, duration: object) -> str | None:
    """Return a duration as the server reads an interval. Errors name the option `name`."""
    if duration is None:
        return None
    if isinstance(duration, timedelta):
        return f"{duration.total_seconds():f} s"
    text = str(duration)
    if isinstance(duration, float) and "e" in text:  # The server reads no exponent.
        text = f"{duration:f}"

    # A bare number is taken as seconds. Zero needs no unit, and so no warning.
    if re.fullmatch(_NUMBER, text.strip()) and float(text) != 0:
        if _is_point_in_time(float(text)):
            raise point_in_time_error(name, duration)
        _warn_of_missing_unit(name)
        return f"{text} s"

    # The server would misread "1,5h" and "1h30".
    if isinstance(duration, str) and re.search(_AMBIGUOUS, _spelled_out(text)):
        raise ValueError(
            f"{name} is ambiguous as {duration!r}; "
            'give each number a unit and no comma, as in "1 h 30 min" or "1.5 h"'
        )
    return text


def _seconds_of_unit(unit: str) -> float | None:
    for spellings, seconds in _SECONDS_OF_UNITS.items():
        if re.fullmatch(spellings, unit):
            return seconds
    return None


def parse(text: str) -> float | None:
    """Return the seconds of a text such as "1 h 30 min", or None. The server knows more forms."""
    text = _spelled_out(text)
    if re.fullmatch(_NUMBER, text):
        return float(text)  # A bare number means seconds.
    if not re.fullmatch(f"(?:{_NUMBER_WITH_UNIT})+", text):
        return None
    total = 0.0
    for number, unit in re.findall(_NUMBER_WITH_UNIT, text):
        seconds = _seconds_of_unit(unit)
        if seconds is None:
            return None
        total += float(number) * seconds
    return total


def as_seconds(name: str, duration: object) -> float:
    """Return the seconds of a duration, or infinity for None. Errors name the option `name`."""
    if duration is None or duration == math.inf:
        return math.inf
    seconds = parse(as_text(name, duration) or "")
    if seconds is None:
        raise ValueError(
            f'{name} must be a timedelta or a string such as "30 s", in ms, s, min, h or d, '
            f"not {duration!r}"
        )
    return seconds


def as_wait(name: str, duration: object) -> str:
    """Check the wait before a retry, which the server would see too late. Return its interval."""
    is_past = isinstance(duration, timedelta) and duration < timedelta(0)
    seconds = 0 if is_past else as_seconds(name, duration)
    if seconds > _WAIT_MAX:
        raise ValueError(f"{name} must be at most 365 days, not {duration!r}")
    return f"{seconds:f}".rstrip("0").rstrip(".") + " s"
