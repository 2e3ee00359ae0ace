"""The time zone of a schedule, by the same rules as in the Node.js package."""

from __future__ import annotations

import re
from datetime import timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, available_timezones

_OFFSET = "(?P<sign>[+-])(?P<hours>[01][0-9]|2[0-3])(?::?(?P<minutes>[0-5][0-9]))?"


def find_zone(zone: str | ZoneInfo | timezone) -> tzinfo:
    """Take a name of the IANA database in any letter case, or an offset such as +05:30."""
    if isinstance(zone, (ZoneInfo, timezone)):
        return zone

    # A zone of pytz gives its name here. Used directly, it would give wrong offsets.
    name = str(zone).strip()
    if name.upper() == "UTC":
        return timezone.utc
    if name.upper() == "JST":  # Node.js knows this abbreviation, and it has only one meaning.
        return ZoneInfo("Asia/Tokyo")
    offset = re.fullmatch(_OFFSET, name)
    if offset:
        size = timedelta(hours=int(offset["hours"]), minutes=int(offset["minutes"] or 0))
        return timezone(-size if offset["sign"] == "-" else size)
    return _named_zone(name)


def _named_zone(name: str) -> ZoneInfo:
    """Return the zone of this name. If there is none, try again without regard to case."""
    try:
        return ZoneInfo(name)
    except (KeyError, ValueError, OSError):
        for known in available_timezones():
            if known.lower() == name.lower():
                return ZoneInfo(known)
    raise ValueError(
        f"the time zone '{name}' is unknown or ambiguous; name a place, such as 'Europe/London'"
    )
