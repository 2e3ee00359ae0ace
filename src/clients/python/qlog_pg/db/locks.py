"""Releasing the advisory locks of a failed job, which a rollback leaves in the session."""

from __future__ import annotations

UNLOCK_ALL = "SELECT pg_advisory_unlock_all()"

# An expression for the session's advisory locks, as one text with a word for each, or NULL.
HELD_LOCKS = (
    "(SELECT string_agg(concat_ws(',', classid, objid, objsubid, mode), ' ') "
    "FROM pg_lock_status() WHERE locktype = 'advisory' AND pid = pg_backend_pid())"
)


def parse_locks(held: str | None) -> set[str]:
    """Take the value of HELD_LOCKS."""
    return set((held or "").split())


def unlock_once(locks: set[str]) -> str:
    """Return a statement that unlocks each lock once. One that was taken twice stays."""
    calls = []
    for lock in locks:
        high, low, parts, mode = lock.split(",")

        # The server shows a key as two unsigned halves, and takes it as signed numbers.
        if parts == "1":
            key = f"CAST({_signed(int(high) << 32 | int(low), 64)} AS bigint)"
        else:
            key = f"CAST({_signed(int(high), 32)} AS int), CAST({_signed(int(low), 32)} AS int)"
        suffix = "_shared" if mode == "ShareLock" else ""
        calls.append(f"pg_advisory_unlock{suffix}({key})")
    return f"SELECT ARRAY[{', '.join(calls)}]"


def _signed(number: int, bits: int) -> int:
    return number - (1 << bits) if number >> (bits - 1) else number
