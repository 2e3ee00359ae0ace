"""Messages, quoting, and the calls of other programs."""

import os
import re
import subprocess
import sys
import time
import urllib.parse
from typing import Callable, Optional, Sequence

# Each tool inherits the lock of the move, so a tool that outlives a killed qlog_move keeps
# the next run out.
inherited_locks: list[int] = []

# The settings of a role or a database must not limit the statements of the move.
SESSION_SETTINGS = (
    "statement_timeout=0",
    "lock_timeout=0",
    "default_transaction_read_only=off",
    "client_min_messages=warning",
    "synchronous_commit=local",
    "jit=off",
)
TOOL_ENVIRONMENT = {
    **os.environ,
    "PGAPPNAME": "qlog_move",
    "PGCLIENTENCODING": "UTF8",
    "LC_ALL": "C",
    "TZ": "UTC",
    "PGOPTIONS": " ".join(f"-c {setting}" for setting in SESSION_SETTINGS),
}

# psql is installed beside this program.
# Debian's psql in /usr/bin is a wrapper, whose slow start would add to the downtime.
TOOL_ENVIRONMENT["PATH"] = os.pathsep.join(
    [os.path.dirname(os.path.realpath(sys.argv[0])), *os.get_exec_path()]
)
SECONDS_BETWEEN_REPORTS = 5
URI_PREFIXES = ("postgresql://", "postgres://")

# One parameter of a connection string: its name, and its value with or without quotes.
PARAMETER = re.compile(r"(\w+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s\\])*))")


class Failure(Exception):
    """Ends the program with a message and a hint."""

    def __init__(
        self, message: str, hint: str = "Remove the cause, and run the command again."
    ) -> None:
        super().__init__(message)
        self.hint = hint


def say(text: str) -> None:
    print(text, flush=True)


def warn(text: str) -> None:
    print(f"qlog_move: warning: {text}", file=sys.stderr, flush=True)


def listed(lines: Sequence[str]) -> str:
    return "".join(f"\n  {line}" for line in lines)


def literal(text: str) -> str:
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def with_parameters(address: str, **parameters: str) -> str:
    """Extends a connection string or URI. libpq takes the last value of each parameter."""
    if address.startswith(URI_PREFIXES):
        separator = "&" if "?" in address else "?"
        return (
            address + separator + urllib.parse.urlencode(parameters, quote_via=urllib.parse.quote)
        )
    for name, value in parameters.items():
        escaped = value.replace("\\", "\\\\").replace("'", "\\'")
        address += f" {name}='{escaped}'"
    return address


def parameters_of(address: str) -> dict[str, str]:
    if address.startswith(URI_PREFIXES):
        pairs = [pair.partition("=") for pair in address.partition("?")[2].split("&")]
        return {name: urllib.parse.unquote(value) for name, _, value in pairs}
    found = PARAMETER.findall(address)
    return {name: re.sub(r"\\(.)", r"\1", quoted or bare) for name, quoted, bare in found}


def attempt(
    command: Sequence[str], text: str = "", shows_output: bool = False
) -> "subprocess.CompletedProcess[str]":
    """Runs a tool with `text` as its input, and leaves its exit status to the caller."""
    return subprocess.run(
        command,
        input=text,
        stdout=None if shows_output else subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="surrogateescape",
        env=TOOL_ENVIRONMENT,
        pass_fds=inherited_locks,
    )


def run(command: Sequence[str], text: str = "", shows_output: bool = False) -> str:
    """Runs a tool that must succeed, and returns its output."""
    result = attempt(command, text, shows_output)
    if result.returncode != 0:
        raise Failure(
            f"{os.path.basename(command[0])} failed:" + listed(result.stderr.splitlines())
        )
    return result.stdout or ""


def wait_while(obstacle: Callable[[], Optional[str]]) -> None:
    """Waits until `obstacle` returns None, and shows its answer from time to time."""
    began = reported = time.monotonic()
    while (text := obstacle()) is not None:
        now = time.monotonic()
        if now - reported >= SECONDS_BETWEEN_REPORTS:
            say(f"  {text}")
            reported = now
        time.sleep(min(1, 0.1 + (now - began) / 10))
