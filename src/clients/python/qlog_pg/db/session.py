"""Undoing what a handler has done to the settings and the role of a pooler's session.

That session also serves other clients, and the pooler may have given it settings of its own, which
RESET ALL would undo. So each setting is read before the handler first touches it, and those that
it has changed for the session get these values back after the COMMIT. A ROLLBACK needs no help.
If a name or an old value cannot be known, the pooler is made to discard the session.

Words used here:
- touch: a SET, RESET or set_config() of one setting in a handler's SQL.
- guard: the setting qlog.require_ack. While it is on, a transaction that writes needs an ack to
  commit.
"""

from __future__ import annotations

import json
import re
from typing import Any, Iterator, Mapping, NamedTuple

from .sql_text import GUARD, literal, masked, text_array

UNKNOWN = "all"  # stands for names that the text does not show, as in RESET ALL

_MAY_TOUCH = re.compile(r"(?:^|;|\*/|\n)\s*(?:re)?set\b|set_config", re.IGNORECASE)
_SET_OR_RESET = re.compile(
    r"""(?:^|;) \s* (?:re)?set\b \s*
        (?: (?P<local>local)\s+ | session\s+(?!authorization\b|characteristics\b) )?
        (?P<name>[\w$".]+) \s* (?P<next_word>\w*)""",
    re.IGNORECASE | re.VERBOSE,
)
_SET_CONFIG = re.compile(r'\bset_config"?\s*\(', re.IGNORECASE)
# In the body of a DO, a statement follows one of these words, a semicolon or EXECUTE's quote.
_SET_IN_BODY = re.compile(
    r"(?:\b(?:begin|then|else|loop)|[;'])\s*(?:re)?set\s+(?!local\b|transaction\b|constraints\b)"
    r"|\bset_config\b",
    re.IGNORECASE,
)
_DO = re.compile(r"(?:^|;)\s*do\b", re.IGNORECASE)
_ONLY_SETS = re.compile(
    r"\s*(?:$|(?:re)?set\b|select\s+(?:pg_catalog\.)?set_config\s*\()", re.IGNORECASE
)
_PARAMETER = re.compile(r"\s*%(?:\(\w+\))?[sbt](?:::\w+)?\s*")
_NAME = re.compile(r"[\w$.]{1,200}")
_QUOTED_NAME = re.compile(rf"\s*e?'({_NAME.pattern})'(?:::\w+)?\s*", re.IGNORECASE)
_TRUE = re.compile(r"\s*(?:true|'t'|'true'|'on')(?:::\w+)?\s*", re.IGNORECASE)

# The forms of SET that do not name their settings, by their first one or two words.
_SPECIAL_FORMS: dict[str, list[str]] = {
    "constraints": [],
    "names": ["client_encoding"],
    "schema": ["search_path"],
    "session authorization": ["session_authorization"],
    "session characteristics": [
        "default_transaction_deferrable",
        "default_transaction_isolation",
        "default_transaction_read_only",
    ],
    "time zone": ["timezone"],
    "transaction": [],
    "xml option": ["xmloption"],
}
_SETTINGS_OF_ONE_TRANSACTION = (
    "transaction_deferrable",
    "transaction_isolation",
    "transaction_read_only",
)

# These are put back first, in this order: the first resets the second, and both give privileges.
_ROLE_SETTINGS = ("session_authorization", "role")

_READ = """
    SELECT CAST(json_object_agg(name, current_setting(name, true)) AS text)
    FROM unnest({names}) AS touched (name)"""


class Touch(NamedTuple):
    """A statement sets or resets this setting."""

    name: str  # in lower case
    is_local: bool  # The change ends with the transaction.


def touches_of(sql: str, parameters: Any = None) -> list[Touch]:
    """Return a Touch for each setting that the SQL changes by SET, RESET or set_config().

    Changes inside functions that the SQL calls are not seen. `parameters` are those of the query,
    and may hold a name for set_config(). masked() blanks strings and comments.
    """
    # The body of a DO block is a string in another language, which we do not parse. If it seems to
    # set anything, assume a lasting change of a setting whose name is unknown.
    if _SET_IN_BODY.search(sql) and _DO.search(masked(sql)):
        return [Touch(UNKNOWN, is_local=False)]
    if not _MAY_TOUCH.search(sql):
        return []  # This quick test spares most texts the parsing.
    touches = [*_touches_of_set(masked(sql)), *_touches_of_set_config(sql, parameters)]

    # A change of session_authorization resets the role as well.
    return touches + [
        Touch("role", each.is_local) for each in touches if each.name == "session_authorization"
    ]


def only_sets(sql: str) -> bool:
    """Does a text do nothing but set settings? Any other may call a function that sets one."""
    return all(_ONLY_SETS.match(statement) for statement in masked(sql).split(";"))


def _touches_of_set(bare_sql: str) -> Iterator[Touch]:
    for statement in _SET_OR_RESET.finditer(bare_sql.lower()):
        name = statement["name"].replace('"', "")
        two_words = f"{name} {statement['next_word']}"
        for each in _SPECIAL_FORMS.get(two_words, _SPECIAL_FORMS.get(name, [name])):
            yield Touch(each, is_local=statement["local"] is not None)


def _touches_of_set_config(sql: str, parameters: Any) -> Iterator[Touch]:
    """Find each set_config(name, value, is_local) in a text."""
    bare_sql = masked(sql)  # Strings and comments are blanked, but all positions stay.
    for call in _SET_CONFIG.finditer(bare_sql):
        arguments = [sql[place] for place in _places_of_arguments(bare_sql, call.end())]
        if len(arguments) != 3:
            continue  # It is some other function, or the server will refuse it.
        # If the name is a query parameter, each parameter that could be a name is taken. A change
        # counts as local only if the third argument is plainly true.
        for name in _names_of(arguments[0], parameters):
            yield Touch(name.lower(), is_local=bool(_TRUE.fullmatch(arguments[2])))


def _names_of(argument: str, parameters: Any) -> list[str]:
    """Return the names for which the first argument of set_config() may stand."""
    constant = _QUOTED_NAME.fullmatch(argument)
    if constant:
        return [constant[1]]
    given = _names_among(parameters) if _PARAMETER.fullmatch(argument) else []
    return given or [UNKNOWN]


def _places_of_arguments(bare_sql: str, start: int) -> Iterator[slice]:
    """Yield where each argument of a function lies. `start` is just after its parenthesis."""
    depth = 0  # Commas inside nested brackets separate no arguments of ours.
    for position in range(start, len(bare_sql)):
        character = bare_sql[position]
        if depth == 0 and character in ",)":
            yield slice(start, position)
            if character == ")":
                return
            start = position + 1
        elif character in "([":
            depth += 1
        elif character in ")]":
            depth -= 1


def _names_among(parameters: Any) -> list[str]:
    """Return the parameters that could be a setting's name. A wrong guess changes nothing."""
    values = parameters.values() if isinstance(parameters, Mapping) else parameters or []
    return [each for each in values if isinstance(each, str) and _NAME.fullmatch(each)]


class SessionChanges:
    """The settings that one job has touched."""

    def __init__(self) -> None:
        # The values from before the job. None stands for a setting that had none.
        self._old_values: dict[str, str | None] = {}

        # The names of the settings that the job has changed for the session, so without LOCAL.
        self._changed: set[str] = set()

        # The job has run SQL other than SET, RESET and set_config(). That may have changed any
        # setting inside a function, so a value read afterwards may not be the one from before the
        # job.
        self.has_run_other_sql = False

    def query_before(self, touches: list[Touch]) -> str | None:
        """Return a query that reads the settings that a statement is about to change, or None.

        Settings that were read before are left out. A SET LOCAL counts too: it hides the session's
        value, which we need if the job later changes that setting for the session.
        """
        # UNKNOWN stands for settings whose names the SQL does not show, so it cannot be read.
        names = {each.name for each in touches} - self._old_values.keys() - {UNKNOWN}

        # Other SQL may have changed settings unseen, so values read after it cannot be trusted.
        if not names or self.has_run_other_sql:
            return None
        return _READ.format(names=text_array(sorted(names)))

    def note_old_values(self, result: str) -> None:
        """Take the result of query_before()."""
        self._old_values = {**json.loads(result), **self._old_values}

    def note_changes(self, touches: list[Touch]) -> None:
        self._changed.update(each.name for each in touches if not each.is_local)

    def has_changes(self) -> bool:
        return bool(self._changed)

    def has_unknown(self) -> bool:
        """Has a setting changed for the session whose name or old value is not known?"""
        return bool(self._changed - self._old_values.keys() - set(_SETTINGS_OF_ONE_TRANSACTION))

    def restoring(self) -> list[str]:
        """Return the statements that put the changed settings back, to follow the COMMIT."""
        # A setting whose name or old value is unknown cannot be put back. BEGIN keeps the pooler
        # from giving the session to another client. The job's close() then closes the connection
        # inside that transaction, which makes the pooler discard the session.
        if self.has_unknown():
            return ["BEGIN"]
        # The roles come first, as the handler's role may lack the right to set the others. Settings
        # such as transaction_isolation have ended with the COMMIT, and are left out.
        roles = [name for name in _ROLE_SETTINGS if name in self._changed]
        others = sorted(self._changed - {*_ROLE_SETTINGS, *_SETTINGS_OF_ONE_TRANSACTION})
        return [self._restore(name) for name in roles + others]

    def _restore(self, name: str) -> str:
        # What was read of the guard is the runner's own SET LOCAL. NULL resets it instead.
        old = literal(None if name == GUARD else self._old_values.get(name))
        return (
            f"SELECT set_config({literal(name)}, {old}, false) "
            f"WHERE current_setting({literal(name)}, true) IS DISTINCT FROM {old}"
        )
