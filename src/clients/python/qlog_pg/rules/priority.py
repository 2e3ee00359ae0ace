"""The priority of a job. The server keeps it in a header, which applications never see or set."""

import json
import operator
from collections.abc import Iterable, Mapping, Set
from typing import Any

PRIORITY_MAX = 100
_KEY = "qlog_priority"
_QUOTED_KEY = json.dumps(_KEY)


class _InvalidPriority(ValueError):
    """It has the server's SQLSTATE, but leaves the caller's transaction intact."""

    sqlstate = "22023"


def is_priority(value: object) -> bool:
    return type(value) is int and abs(value) <= PRIORITY_MAX


def is_list(priority: object) -> bool:
    """Is it meant as a priority for each message of a batch?"""
    return isinstance(priority, Iterable) and not isinstance(priority, (str, bytes, Mapping, Set))


def check_priority(priority: Any) -> int | None:
    """Return None for the default, which needs no header and no new server."""
    if priority is None:
        return None

    # An IntEnum and NumPy's integers have an index, and so has a bool.
    is_whole = hasattr(priority, "__index__") and not isinstance(priority, bool)
    if not is_whole or not is_priority(number := int(operator.index(priority))):
        raise _InvalidPriority(
            f"priority must be a whole number from -100 to 100, not {priority!r:.50}"
        )
    return number or None


def check_priorities(priority: Any, count: int) -> list[int | None] | None:
    """Take one priority for all messages, or one for each. Return None if all have the default."""
    if is_list(priority):
        each = list(map(check_priority, priority))
    else:
        each = [check_priority(priority)] * count
    if len(each) != count:
        raise _InvalidPriority(f"priority has {len(each)} elements, but there are {count} payloads")
    return each if any(each) else None


def check_headers(headers: str) -> str:
    """Take and return JSON. Headers that come from outside must not make a job urgent."""
    # The server reports the result of a faulty dumps, and ignores a key that has escapes.
    if isinstance(headers, str) and _QUOTED_KEY in headers:
        given = json.loads(headers)
        if isinstance(given, dict) and _KEY in given:
            raise _InvalidPriority(f"headers must not have the key {_KEY}; use the option priority")
    return headers


def with_priority(headers: str | None, priority: int | None) -> str | None:
    """Add a checked priority to headers in JSON, for a function that has no argument for it."""
    if priority is None:
        return headers
    own = "{}" if headers is None else headers.rstrip()
    if not own.endswith("}"):
        raise _InvalidPriority("the headers of a message with a priority must be a JSON object")
    comma = ", " if '"' in own else ""  # Only an empty object has no quote.
    return f"{own[:-1]}{comma}{_QUOTED_KEY}: {priority}}}"


def split_priority(headers: Any) -> tuple[Any, int]:
    """Return decoded headers as they were before the push added a priority, and that priority.

    Another value under that key is data from before qlog 4.0, and stays.
    """
    if not isinstance(headers, dict) or not is_priority(headers.get(_KEY)):
        return headers, 0
    return {name: value for name, value in headers.items() if name != _KEY} or None, headers[_KEY]
