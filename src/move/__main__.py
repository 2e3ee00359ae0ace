"""The commands and their options."""

import argparse
import sys
import time
from typing import NoReturn

from . import VERSION
from .checks import (
    check_before_downtime,
    check_before_preparing,
    check_before_resuming,
    check_rehearsal,
)
from .cron import remind_of_cron
from .queues import require_blue_unchanged
from .replication import catch_up
from .server import connection_statements, worker_statements
from .state import Move, lock_working_directory
from .steps import STEPS, go_back, open_limits, run_steps
from .tools import Failure, listed, say

USAGE = """\
qlog_move moves a cluster with its queues from a running server, blue, to a new one, green.

Usage:
  qlog_move COMMAND [OPTION]...

Run it on green's host, as the user that runs PostgreSQL, and always in the same directory.
It keeps its progress there. If a command fails or is interrupted, run it again.

Commands:
  check      look for obstacles, and change no data
  prepare    close green, and replicate blue to it, while the application runs
  switch     stop blue, copy its queues, and open green
  back       give up the move and reopen blue, unless green has opened
  rehearse   prepare and switch from a restored backup of blue, but never open green
  status     show which steps are done

The servers (given once, and remembered):
      --blue=CONNINFO            connection string or URI of a superuser
      --green=CONNINFO
      --blue-ssh=[USER@]HOST     blue's host, unless it is this one
      --blue-start=COMMAND       shell commands, which run on the server's own host;
      --blue-stop=COMMAND        a stop must use the mode "fast"
      --green-start=COMMAND
      --green-stop=COMMAND

Other options:
      --keep-closed              switch: end before green opens
      --discard-green-messages   go on although green has messages of its own
      --accept-schema-changes    go on although blue's roles or schemas have changed
  -V, --version                  show the version, then exit
  -?, --help                     show this help, then exit"""

REQUIRED_OPTIONS = ("blue", "green", "blue-start", "blue-stop", "green-start", "green-stop")
SERVER_OPTIONS = (*REQUIRED_OPTIONS, "blue-ssh")
TRY_HELP = 'Try "qlog_move --help" for more information.'


class Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise Failure(message, TRY_HELP)

    def format_help(self) -> str:
        return USAGE + "\n"


def parse_arguments() -> argparse.Namespace:
    parser = Parser(add_help=False, allow_abbrev=False)
    parser.add_argument(
        "command", choices=["check", "prepare", "switch", "back", "rehearse", "status"]
    )
    for name in SERVER_OPTIONS:
        parser.add_argument(f"--{name}", dest=name)
    for name in "keep-closed", "discard-green-messages", "accept-schema-changes":
        parser.add_argument(f"--{name}", action="store_true")
    parser.add_argument("-V", "--version", action="version", version=f"qlog_move (qlog) {VERSION}")
    parser.add_argument("-?", "--help", action="help")
    return parser.parse_args()


def require_prepared(move: Move) -> None:
    if "copy_tables" not in move.done:
        raise Failure("green is not prepared", 'Run "qlog_move prepare" first.')


def downtime(move: Move) -> str:
    ended = move.notes.setdefault("downtime_ended", time.time())
    return f"{ended - move.notes['downtime_began']:.0f} s"


def check(move: Move) -> None:
    if "close_blue" in move.begun:
        raise Failure(
            "the switch has begun already", '"qlog_move status" shows how far it has come.'
        )
    if move.begun:
        require_prepared(move)
        check_before_downtime(move, is_switching=False)
    else:
        check_before_preparing(move)
    say(f'Nothing stands in the way of "qlog_move {"switch" if move.begun else "prepare"}".')


def prepare(move: Move) -> None:
    if "stop_blue" in move.done:
        raise Failure(
            "blue has been stopped already", '"qlog_move status" shows how far the switch has come.'
        )
    if not move.begun:
        check_before_preparing(move)

    # A further run adds the tables that are new on both servers.
    if "copy_tables" in move.done:
        move.done.remove("copy_tables")
    run_steps(move, "copy_tables")


def switch_while_closed(move: Move) -> None:
    require_prepared(move)
    if "close_blue" not in move.begun:
        say("checking both servers before the downtime")
        check_before_downtime(move, is_switching=True)
        catch_up(move)
    elif "stop_blue" not in move.done:
        check_before_resuming(move)
    run_steps(move, "take_over")


def say_what_copies_need(move: Move) -> None:
    limits = open_limits(move)
    say(
        "A standby or backup that is made while green is closed runs no job. Once green is open, "
        "run this on each such standby, and after each restore of such a backup:"
        + listed(worker_statements(limits["handler_workers"]))
    )
    say(
        "A restore that ends before green's opening also needs:"
        + listed(connection_statements(limits["connections"]))
    )


def switch(move: Move, keeps_closed: bool) -> None:
    may_have_copies = "take_over" in move.done
    switch_while_closed(move)
    if "open_green" not in move.begun:
        if keeps_closed:
            say_what_copies_need(move)
            say(
                "Green has everything, and is closed. "
                'Run "qlog_move switch" to open it, or "qlog_move back".'
            )
            return
        require_blue_unchanged(move)
    run_steps(move, "open_green")
    if may_have_copies:
        say_what_copies_need(move)
    remind_of_cron(move.green)
    say(
        f"Green is open after a downtime of {downtime(move)}. "
        "Start the application on green, and leave blue stopped."
    )


def rehearse(move: Move) -> None:
    if not move.begun:
        check_rehearsal(move.blue)
        move.notes["is_rehearsal"] = True
    if "is_rehearsal" not in move.notes:
        raise Failure(
            "this directory belongs to a real move",
            "Rehearse in an empty directory, on other servers.",
        )
    if "close_blue" not in move.begun:
        prepare(move)
    switch_while_closed(move)
    say(
        f"The rehearsal has succeeded, with a downtime of {downtime(move)}. "
        "Green stays closed and runs no job. Delete both clusters."
    )


def back(move: Move) -> None:
    if not move.begun:
        raise Failure(
            "no move is under way in this directory", "Go to the directory in which the move began."
        )
    if "open_green" in move.begun:
        raise Failure(
            "green has opened, so going back would lose its work and repeat its jobs",
            "Make another move, from green to a new cluster.",
        )
    go_back(move)
    say("The move is given up. Delete green, because another attempt needs a new cluster.")


def status(move: Move) -> None:
    if "goes_back" in move.notes:
        say('The way back is unfinished. Run "qlog_move back".')
        return
    for number, (name, step) in enumerate(STEPS.items(), 1):
        if name in move.done:
            progress = "done"
        else:
            progress = "unfinished" if name in move.begun else "not begun"
        say(f"step {number}, {step.title}: {progress}")


def run_command(arguments: argparse.Namespace) -> None:
    command = arguments.command
    if command != "status":
        lock_working_directory()
    given = {
        name: value for name in SERVER_OPTIONS if (value := getattr(arguments, name)) is not None
    }
    move = Move(given, arguments.discard_green_messages, arguments.accept_schema_changes)
    if command == "status":
        status(move)
        return
    if missing := [f"--{name}" for name in REQUIRED_OPTIONS if not move.options.get(name)]:
        raise Failure(
            "no move is known in this directory, and these options are missing: "
            + ", ".join(missing),
            TRY_HELP,
        )
    if "goes_back" in move.notes and command != "back":
        raise Failure("the way back is unfinished", 'Run "qlog_move back".')
    if "is_rehearsal" in move.notes and command not in ("rehearse", "back"):
        raise Failure(
            "this directory belongs to a rehearsal",
            "Begin the real move in an empty directory, with a new green.",
        )
    move.save()
    if command == "switch":
        switch(move, arguments.keep_closed)
    elif command == "prepare":
        prepare(move)
        say('Green follows blue. Stop the application, and run "qlog_move switch".')
    else:
        {"check": check, "rehearse": rehearse, "back": back}[command](move)
    move.save()


def main() -> int:
    try:
        run_command(parse_arguments())
    except Failure as failure:
        print(f"qlog_move: error: {failure}\nqlog_move: hint: {failure.hint}", file=sys.stderr)
        return 1
    except OSError as error:
        print(f"qlog_move: error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print('qlog_move: interrupted; run the command again, or "qlog_move back"', file=sys.stderr)
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
