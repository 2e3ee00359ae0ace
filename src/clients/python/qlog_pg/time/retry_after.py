"""Reading how long another service wants to be left alone."""

from __future__ import annotations

import time
from datetime import datetime, timedelta, timezone
from email.utils import parsedate_to_datetime

from .durations import parse

DEFAULT_SECONDS = 5
SECONDS_MAX = 86400
_TEXT_MAX = 100  # characters; the other service chooses the text, and no date is so long


def seconds_to_wait(retry_after: object) -> float:
    """Read a Retry-After header, a duration or a time. No value raises an error.

    Zero and a past time do not say when the service will be back, so they count as no value.
    """
    try:
        seconds = _seconds_of(retry_after)
    except (TypeError, ValueError, OverflowError):
        return DEFAULT_SECONDS
    return min(seconds, SECONDS_MAX) if seconds > 0 else DEFAULT_SECONDS  # NaN is not above 0.


def _seconds_of(value: object) -> float:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, datetime):
        return value.timestamp() - time.time()
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return value
    text = value.decode("latin-1") if isinstance(value, (bytes, bytearray)) else str(value)
    if len(text) > _TEXT_MAX:
        return 0
    seconds = parse(text)
    return _seconds_until_http_date(text) if seconds is None else seconds


def _seconds_until_http_date(text: str) -> float:
    plain = text.replace(":59:60 ", ":59:59 ")  # A datetime has no leap second.
    leap = 0 if plain == text else 1
    date = parsedate_to_datetime(plain)

    # One of the three forms of an HTTP date names no zone, and means UTC.
    return date.replace(tzinfo=date.tzinfo or timezone.utc).timestamp() + leap - time.time()
