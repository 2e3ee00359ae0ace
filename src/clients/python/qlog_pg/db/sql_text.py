"""Writing constants into SQL, and looking into the SQL of handlers."""

from __future__ import annotations

import re
from typing import Iterable

GUARD = "qlog.require_ack"
GUARD_OFF = f"SET LOCAL {GUARD} = off"
READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"

ENDED_EARLY = (
    "the handler sent a COMMIT or rolled its transaction back, "
    "but its changes must commit with the ack; to commit as it goes, it needs atomic=False"
)

# The parts of a text in which a word is no statement.
_QUOTED = re.compile(
    r"""  --[^\n]* | /\*.*?\*/                      # comments
        | \bE'(?:[^'\\]|\\.|'')*' | '[^']*'         # strings
        | "[^"]*"                                   # names
        | (?<![\w$])(\$(?:[^\W\d]\w*)?\$).*?\1      # dollar quotes
        | \bBEGIN\s+ATOMIC\b.*?;\s*END\b            # the body of a function
    """,
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)
_ENDING = re.compile(
    r"(?:^|;)\s*(?:COMMIT|END|ABORT|ROLLBACK(?!\s+(?:(?:WORK|TRANSACTION)\s+)?TO\b))\b[^;]*",
    re.IGNORECASE,
)
_COMMENT = re.compile(r"/\*.*?\*/|--[^\n]*", re.DOTALL)
_ROLLBACK_TO = re.compile(r"\brollback\s+(?:(?:work|transaction)\s+)?to\b", re.IGNORECASE)

_SET_ISOLATION = re.compile(
    r"""\s* set \s+ transaction \s+ (?: read \s+ (?:only|write) [\s,]+ )? isolation \s+ level \s+
        ( serializable | repeatable \s+ read | read \s+ (?:un)?committed ) \b""",
    re.IGNORECASE | re.VERBOSE | re.ASCII,
)


def literal(value: object) -> str:
    """Return a value as an E'...' string constant, or NULL for None.

    The character 0 is dropped, as the server cannot store it.
    """
    if value is None:
        return "NULL"
    escaped = str(value).replace("\\", "\\\\").replace("'", "''").replace("\0", "")
    return f"E'{escaped}'"


def text_array(values: Iterable[object]) -> str:
    return f"ARRAY[{', '.join(map(literal, values))}]::text[]"


def plain_array(values: Iterable[str]) -> str:
    """Return an array constant of values that need no quotes, such as ids and numbers."""
    return "'{" + ",".join(values) + "}'"


def _array_element(value: str | None) -> str:
    if value is None:
        return "NULL"
    return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'


def array_text(values: Iterable[str | None]) -> str:
    """Return an array as the server reads it from text."""
    return "{" + ",".join(map(_array_element, values)) + "}"


def ascii_text_array(values: Iterable[str | None]) -> str:
    """Return a text array as one string constant, which the server parses faster than ARRAY[]."""
    return ascii_literal(array_text(values))


def ascii_literal(text: str | None) -> str:
    """Like literal(), in ASCII, to suit a handler's connection in any encoding."""
    constant = literal(text)
    if constant.isascii():
        return constant
    # literal() returns an E'...' string, in which the server reads \UXXXXXXXX as a code point.
    return "".join(each if each.isascii() else f"\\U{ord(each):08x}" for each in constant)


def _mask(quoted: re.Match[str]) -> str:
    text = quoted[0]
    if text.startswith('"'):
        return re.sub(r'[^\w$."]', "_", text)
    return " " * len(text)


def masked(sql: str) -> str:
    """Blank out comments and strings, and punctuation in names. All else keeps its position."""
    return _QUOTED.sub(_mask, sql)


def isolation_set_by(sql: str) -> str | None:
    """Return the level if the text begins with SET TRANSACTION ISOLATION LEVEL."""
    found = _SET_ISOLATION.match(sql)
    return found[1] if found else None


def after_transaction(sql: str) -> str | None:
    """Return the statements that follow the first COMMIT or ROLLBACK, or None without either.

    The result is "" if nothing follows. END and ABORT count too, but ROLLBACK TO does not. Strings
    and comments are blanked, so that words in them do not count.
    """
    bare = masked(sql)
    ending = _ENDING.search(bare)
    if ending is None:
        return None
    end = ending.end()
    return bare[end:].strip("; \t\r\n")


def count_savepoint_rollbacks(sql: str) -> int:
    """Count each ROLLBACK TO. What looks like a comment may be in a string, so try both ways."""
    without_comments = _COMMENT.sub(" ", sql)
    return max(len(_ROLLBACK_TO.findall(sql)), len(_ROLLBACK_TO.findall(without_comments)))
