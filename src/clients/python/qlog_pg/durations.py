"""Durations, as text for the server and as seconds for the client's own timers."""

from __future__ import annotations

import functools
import re
from datetime import timedelta

from .reports import warn

_NUMBER = r"(?:\d+\.?\d*|\.\d+)"
_UNITS = {
    "ms|msecs?|milliseconds?": 0.001,
    "s|secs?|seconds?": 1,
    "m|mins?|minutes?": 60,
    "h|hrs?|hours?": 3600,
    "d|days?": 86400,
    "w|weeks?": 604800,
}

# PostgreSQL reads "1,5h" as 29 hours, and the last number of "1h30" as seconds. Only after minutes is that what the writer meant.
_SECONDS_AFTER_MINUTES = rf"(?<![a-z])(?:m|mins?|minutes?)\s*{_NUMBER}$"
_AMBIGUOUS = rf"\d,\d|(?:[a-z]\s*|\d\s+){_NUMBER}$"


@functools.lru_cache(maxsize=None)
def _warn_once(name: str) -> None:
    warn(
        '%s has no unit, and is taken as seconds; write a string such as "30 s" or "500 ms", or a timedelta',
        name,
    )


def _spelled_out(text: str) -> str:
    """Rewrite "PT5M", "00:05:00" and "1m30" as numbers with units."""
    text = text.strip().lower()
    if iso := re.fullmatch(rf"p((?:{_NUMBER}[wd])*)(?:t((?:{_NUMBER}[hms])+))?", text):
        return iso[1] + (iso[2] or "")
    text = re.sub(r"(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$", r"\1h\2m\3s", text)
    return re.sub(_SECONDS_AFTER_MINUTES, r"\g<0>s", text)


def as_text(name: str, duration: object) -> str | None:
    if duration is None:
        return None
    if isinstance(duration, timedelta):
        return f"{duration.total_seconds():f} s"
    if re.fullmatch(_NUMBER, str(duration).strip()) and float(str(duration)) != 0:
        _warn_once(name)
        return f"{duration} s"
    if isinstance(duration, str) and re.search(_AMBIGUOUS, _spelled_out(duration)):
        raise ValueError(
            f'{name} is ambiguous as {duration!r}; give each number a unit and no comma, as in "1 h 30 min" or "1.5 h"'
        )
    return str(duration)


def parse(text: str) -> float | None:
    """Return the seconds of a text such as "1 h 30 min", or None. The server knows more forms."""
    text = _spelled_out(text)
    if re.fullmatch(_NUMBER, text):
        return float(text)
    total, part = 0.0, rf"\s*({_NUMBER})\s*([a-z]+)\s*"
    if not re.fullmatch(f"(?:{part})+", text):
        return None
    for number, unit in re.findall(part, text):
        factors = [factor for names, factor in _UNITS.items() if re.fullmatch(names, unit)]
        if not factors:
            return None
        total += float(number) * factors[0]
    return total


def as_seconds(name: str, duration: object) -> float:
    """None means no limit."""
    text = as_text(name, duration)
    seconds = float("inf") if text is None else parse(text)
    if seconds is None:
        raise ValueError(
            f'{name} must be a timedelta or a string such as "30 s", in ms, s, min, h or d, not {duration!r}'
        )
    return seconds
