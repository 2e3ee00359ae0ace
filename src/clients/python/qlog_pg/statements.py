"""Finding the end of a transaction in a text of SQL. Behind a pooler, what follows it would escape the server's guard."""

from __future__ import annotations

import re

ENDED_EARLY = "the handler sent a COMMIT or rolled its transaction back, but its changes must commit with the ack"

# Comments, the four kinds of quotes, and the body of a function.
_NO_STATEMENTS = re.compile(
    r"""--[^\n]*|/\*.*?\*/|\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|(?<![\w$])(\$(?:[^\W\d]\w*)?\$).*?\1"""
    r"|\bBEGIN\s+ATOMIC\b.*?;\s*END\b",
    re.IGNORECASE | re.DOTALL,
)
_ENDING = re.compile(
    r"(?:^|;)\s*(?:COMMIT|END|ABORT|ROLLBACK(?!\s+(?:(?:WORK|TRANSACTION)\s+)?TO\b))\b[^;]*",
    re.IGNORECASE,
)


def after_transaction(sql: str) -> str | None:
    """Return the statements that follow the first COMMIT or ROLLBACK, or None if there is neither."""
    bare = _NO_STATEMENTS.sub(" ", sql)
    ending = _ENDING.search(bare)
    return None if ending is None else bare[ending.end() :].strip("; \t\r\n")
