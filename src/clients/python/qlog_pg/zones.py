"""The time zone of a schedule, by the same rules as in lib/zones.js of the Node.js package."""

from __future__ import annotations

import re
from datetime import timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, available_timezones


def find_zone(zone: str | ZoneInfo | timezone) -> tzinfo:
    """Take a name of the IANA database in any letter case, or an offset such as +05:30."""
    if isinstance(zone, (ZoneInfo, timezone)):
        return zone
    name = str(
        zone
    )  # A zone of pytz gives its name, and would give wrong offsets if it were used itself.
    if name.upper() == "UTC":
        return timezone.utc
    if match := re.fullmatch("([+-])([01][0-9]|2[0-3])(?::?([0-5][0-9]))?", name):
        return timezone(
            (-1 if match[1] == "-" else 1)
            * timedelta(hours=int(match[2]), minutes=int(match[3] or 0))
        )
    try:
        return ZoneInfo(
            "Asia/Tokyo" if name.upper() == "JST" else name
        )  # Node.js knows this one, and it has one meaning.
    except (KeyError, ValueError, OSError):
        for known in available_timezones():
            if known.lower() == name.lower():
                return ZoneInfo(known)
    raise ValueError(
        f"the time zone '{name}' is unknown or ambiguous; name a place, such as 'Europe/London'"
    )
