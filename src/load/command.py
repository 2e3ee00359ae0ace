#!/usr/bin/env python3
"""qlog_load: pushes the lines of a JSON Lines file, or the elements of a JSON array, to a queue.

It writes a script for psql, which runs in one transaction. No format of COPY takes such a file
as it is, so each line is escaped for the text format, and goes through a temporary table on the
server queue_copy. An array goes as one value into an ordinary temporary table.
"""

import argparse
import contextlib
import io
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from typing import Iterable, Iterator, NamedTuple, NoReturn, Optional

MISUSE, NO_CONNECTION, NOTHING_PUSHED = 1, 2, 3
PSQL_WITHOUT_CONNECTION = 2
BLOCK_CHARACTERS = 1 << 15
CONNECTION_OPTIONS = {
    "dbname": ("-d", "database name or connection string"),
    "host": ("-h", "server host or socket directory"),
    "port": ("-p", "server port"),
    "username": ("-U", "a role that may push to the queue"),
}

# The lines that the script echoes tell how far it came.
BEGIN = r"""
\echo connected
BEGIN;
SELECT count(*) = 0 AS missing, min(extnamespace::regnamespace::text) AS schema
FROM pg_catalog.pg_extension WHERE extname = 'qlog' \gset
\if :missing
  \echo no extension
  \quit
\endif
\if :queue_is_file
  SELECT :schema.has_queue_privilege(:'queue', 'push') AS raises_if_missing \gset
\endif
"""
BEFORE_LINES = r"""
CREATE FOREIGN TABLE pg_temp.input (payload text) SERVER queue_copy OPTIONS (queue :'queue');
COPY pg_temp.input FROM STDIN WHERE payload <> '';
"""
AFTER_LINES = r"""\.
\set pushed :ROW_COUNT
DROP FOREIGN TABLE pg_temp.input;
"""
AFTER_BRACKET = r"""
SELECT :pushed = 1 AS lone_array \gset
\if :lone_array
  \echo lone array
  \if :refuses_array
    \quit
  \endif
\endif
"""
BEFORE_ARRAY = r"""
CREATE TEMPORARY TABLE input (document json) ON COMMIT DROP;
COPY pg_temp.input FROM STDIN;
"""
AFTER_ARRAY = r"""
\.
SELECT count(*) AS pushed FROM pg_temp.input, :schema.queue_push_batch_json(:'queue', document) \gset
"""
COMMIT = r"""
COMMIT;
\echo pushed :pushed
"""

AS_ARRAY = "To push its elements, add --array."
FOR_CSV = (
    "For CSV, COPY the file into a table, and push its rows with queue_push(QUEUE, to_jsonb(ROW))."
)
AS_UTF8 = (
    "Save the file as UTF-8, or convert it with iconv. "
    "If it is compressed, unpack it on the way: zcat FILE | qlog_load QUEUE -"
)


def fail(status: int, message: str, hint: Optional[str] = None) -> NoReturn:
    print(f"qlog_load: error: {message}", file=sys.stderr)
    if hint:
        print(f"qlog_load: hint: {hint}", file=sys.stderr)
    sys.exit(status)


def refuse(cause: Optional[str] = None, hint: Optional[str] = None) -> NoReturn:
    fail(NOTHING_PUSHED, "nothing was pushed" + (f", because {cause}" if cause else ""), hint)


class Parser(argparse.ArgumentParser):
    """The status 2 of argparse would mean a failed connection."""

    def error(self, message: str) -> NoReturn:
        hint = 'Name the queue first, and then one file. "qlog_load --help" lists the options.'
        fail(MISUSE, message, hint)


def parse_arguments() -> argparse.Namespace:
    parser = Parser(
        prog="qlog_load",
        usage="%(prog)s [OPTION]... QUEUE FILE",
        description="Pushes each line of a JSON Lines file to a queue: all of them, or none.",
        add_help=False,
        allow_abbrev=False,
    )
    parser.add_argument("queue", metavar="QUEUE", help="the queue, which is created if missing")
    parser.add_argument("file", metavar="FILE", help="the file, or - for standard input")
    formats = parser.add_mutually_exclusive_group()
    formats.add_argument(
        "--array", action="store_true", help="the file is one JSON array: push its elements"
    )
    formats.add_argument(
        "--lines", action="store_true", help="push each line, even if the only line is an array"
    )
    parser.add_argument("-V", "--version", action="version", version="qlog_load (qlog) @version@")
    parser.add_argument("-?", "--help", action="help", help="show this help and exit")
    connection = parser.add_argument_group("connection options, as for psql")
    for name, (letter, meaning) in CONNECTION_OPTIONS.items():
        connection.add_argument(letter, f"--{name}", help=meaning)
    return parser.parse_args()


class Input:
    """The file, as text for COPY."""

    def __init__(self, name: str) -> None:
        file = io.BufferedReader(io.FileIO(0 if name == "-" else name))
        encoding = json.detect_encoding(file.peek(4)[:4])

        # Bytes that are not UTF-8 go on to the server, which refuses them and names their line.
        errors = "surrogateescape" if encoding.startswith("utf-8") else "strict"
        self._text = io.TextIOWrapper(file, encoding, errors)
        self._first_value = ""
        self._first_line = 1

    @property
    def bracket_line(self) -> Optional[int]:
        """The line of the first value, if that has been read and opens with a bracket."""
        return self._first_line if self._first_value.startswith("[") else None

    def blocks(self) -> Iterator[str]:
        """Yields whole lines. Blank ones stay, so that the server counts lines as the file does."""
        while lines := self._text.readlines(BLOCK_CHARACTERS):
            # Files that were joined with cat have byte order marks on later lines too.
            lines = [line.removeprefix("\ufeff").removesuffix("\n") for line in lines]
            block = "\n".join([line if line.strip(" \t") else "" for line in lines]) + "\n"
            if not self._first_value:
                self._first_value = block.lstrip(" \t\n")[:1]
                self._first_line += len(block) - len(block.lstrip("\n"))
            yield block.replace("\\", r"\\").replace("\t", r"\t").replace("\0", r"\000")


def script(arguments: argparse.Namespace, source: Input) -> Iterator[str]:
    """The COMMIT is sent only if the whole input could be read."""
    yield BEGIN
    if arguments.array:
        yield BEFORE_ARRAY

        # The type json names the line of a fault, so the line ends stay, as escapes.
        yield from (block.replace("\n", r"\n") for block in source.blocks())
        yield AFTER_ARRAY
    else:
        yield BEFORE_LINES
        yield from source.blocks()
        yield AFTER_LINES
        if source.bracket_line and not arguments.lines:
            yield AFTER_BRACKET
    yield COMMIT


def is_queue_a_file(arguments: argparse.Namespace) -> bool:
    """A glob without a queue puts a file in its place. "qlog_load orders orders" is no accident."""
    return os.path.isfile(arguments.queue) and bool(arguments.queue != arguments.file)


def psql_command(arguments: argparse.Namespace) -> list[str]:
    variables = {
        "ON_ERROR_STOP": True,
        "VERBOSITY": "verbose",  # Only this form has the SQLSTATE.
        "queue": arguments.queue,
        "queue_is_file": is_queue_a_file(arguments),
        # In JSON Lines an array is a message like any other. Only this ending says otherwise.
        "refuses_array": arguments.file.lower().endswith(".json"),
    }
    connection = {name: getattr(arguments, name) for name in CONNECTION_OPTIONS}

    # psql is installed beside this program.
    folders = os.pathsep.join([os.path.dirname(sys.argv[0]), *os.get_exec_path()])
    psql = shutil.which("psql", path=folders)
    if psql is None:
        refuse("psql was not found", "Install PostgreSQL's client, or add its folder to PATH.")
    return [
        psql,
        "-Xq",
        *(f"--variable={name}={value}" for name, value in variables.items()),
        *(f"--{name}={value}" for name, value in connection.items() if value is not None),
    ]


class Outcome(NamedTuple):
    """How psql has ended."""

    status: int
    progress: list[str]
    errors: bytes

    def last_match(self, pattern: bytes) -> str:
        matches: list[bytes] = re.findall(pattern, self.errors, re.MULTILINE)
        return matches[-1].decode() if matches else ""

    def show_errors(self) -> None:
        """Leaves out the places in the server's source, and a hint that is meant for SQL."""
        noise = rb"(?m)^[^:\n]*:  (?:(?:\w+, )?\w+\.[cly]:\d+|.* in to_json\(\).*)\n"
        sys.stderr.buffer.write(re.sub(noise, b"", self.errors))


def run(command: list[str], parts: Iterable[str]) -> Outcome:
    environment = {**os.environ, "PGCLIENTENCODING": "UTF8", "PGAPPNAME": "qlog_load"}
    with tempfile.TemporaryFile("w+") as progress, tempfile.TemporaryFile() as errors:
        psql = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=progress, stderr=errors, env=environment
        )
        assert psql.stdin is not None

        # psql stops reading at its first error.
        with contextlib.suppress(BrokenPipeError), psql:
            for part in parts:
                psql.stdin.write(part.encode("utf-8", "surrogateescape"))
                psql.stdin.flush()
        progress.seek(0)
        errors.seek(0)
        return Outcome(psql.returncode, progress.read().splitlines(), errors.read())


def hint_for(sqlstate: str, line: str, arguments: argparse.Namespace) -> Optional[str]:
    if sqlstate in ("22P02", "22023") and arguments.array:
        return (
            "With --array, the file must hold one JSON array, in strict JSON. "
            "Leave the option out for JSON Lines."
        )
    if sqlstate == "22P02":
        hint = f"Line {line} of the file is not JSON. Each line must hold one JSON value."
        return f"{hint} {FOR_CSV}" if line == "1" else hint
    return {
        "22021": AS_UTF8,
        "42501": "The role needs push on the queue and TEMPORARY on the database, "
        "and CREATE there for a new queue.",
    }.get(sqlstate)


def explain(outcome: Outcome, arguments: argparse.Namespace, source: Input) -> NoReturn:
    """Says why nothing was pushed, from the progress of the script and the server's last error."""
    if "no extension" in outcome.progress:
        message = "the extension qlog is not installed in this database"
        fail(NOTHING_PUSHED, message, "Name the database of the queue with --dbname.")
    if "lone array" in outcome.progress and not outcome.status:
        refuse("the file is one JSON array", f"{AS_ARRAY} To push it as one message, add --lines.")
    sqlstate = outcome.last_match(rb"^\S[^:\n]*:  ([0-9A-Z]{5}): ")
    line = outcome.last_match(rb"^[^:\n]*:  COPY input[^0-9\n]*(\d+)")

    # The first line of an array is no JSON value, or it is the whole array, which may be too
    # large for a message.
    has_format = arguments.array or arguments.lines
    if sqlstate in ("22P02", "54000") and line == str(source.bracket_line) and not has_format:
        refuse("the file seems to be one JSON array", AS_ARRAY)
    if sqlstate == "42704" and is_queue_a_file(arguments):
        refuse(
            f'"{arguments.queue}" is a file and no queue',
            "Name the queue first, and then one file. "
            "If you do mean a queue of this name, create it with queue_create().",
        )
    outcome.show_errors()
    if sqlstate == "22P02" and arguments.file.lower().endswith((".csv", ".tsv")):
        refuse("the file is not JSON", FOR_CSV)
    refuse(hint=hint_for(sqlstate, line, arguments))


def report(outcome: Outcome, arguments: argparse.Namespace, source: Input) -> None:
    if outcome.status == PSQL_WITHOUT_CONNECTION:
        outcome.show_errors()
        if not outcome.progress:
            hint = "Check --host, --port, --dbname and --username."
            fail(NO_CONNECTION, "could not connect", hint)

        # A connection that breaks during COMMIT leaves the outcome open.
        hint = "If that was at the very end, look at the queue before you load the file again."
        fail(NO_CONNECTION, "the connection broke", hint)
    if outcome.status or not outcome.progress[-1].startswith("pushed "):
        explain(outcome, arguments, source)
    outcome.show_errors()
    if "lone array" in outcome.progress:
        print(
            "qlog_load: warning: the only line is a JSON array, and became one message; "
            "--array would push its elements",
            file=sys.stderr,
        )
    print(f'{outcome.progress[-1]} to queue "{arguments.queue}"')


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C needs no traceback.
    arguments = parse_arguments()
    try:
        source = Input(arguments.file)
    except OSError as error:
        fail(MISUSE, f'cannot read file "{arguments.file}": {error.strerror}')
    try:
        outcome = run(psql_command(arguments), script(arguments, source))
    except UnicodeError as error:
        refuse(f"the file is no valid text: {error}", AS_UTF8)
    except OSError as error:
        refuse(str(error))
    report(outcome, arguments, source)


if __name__ == "__main__":
    main()
