"""The command qlog-worker, which runs an application's runner."""

from __future__ import annotations

import argparse
import asyncio
import atexit
import logging
import os
import socket
import socketserver
import sys
import threading
import traceback
from functools import partial
from http.server import BaseHTTPRequestHandler
from importlib import import_module
from typing import Callable, NoReturn

from .async_runner import AsyncRunner
from .run.processes import CANNOT_RUN, Parent, report_to_parent
from .run.signals import stop_even_if_blocked
from .runner import Runner
from .time.durations import as_seconds

THIS_RELEASE = "4.0.0"  # A copied package has no metadata to read it from.
EXIT_PATIENCE = 3  # seconds after the runner's end
CLEAN_UP_PATIENCE = 5  # further seconds, for the application's atexit handlers


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"expected a whole number from 1 on, not {text!r}")
    return int(text)


def _address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise argparse.ArgumentTypeError(f"expected PORT or HOST:PORT, not {text!r}")
    return host.strip("[]") or "127.0.0.1", int(port)


def _duration(text: str) -> str:
    try:
        as_seconds("it", text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(error) from None
    return text


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="qlog-worker", description="Runs an application's runner until SIGTERM or SIGINT."
    )
    parser.add_argument(
        "target",
        metavar="MODULE[:NAME]",
        help="a runner, or a function that returns one; NAME is runner by default",
    )
    parser.add_argument(
        "--processes", type=_count, metavar="N", help="keep so many processes going"
    )
    parser.add_argument(
        "--max-memory",
        type=_count,
        metavar="MB",
        help="replace a process that grows larger, after its running jobs",
    )
    parser.add_argument(
        "--health",
        type=_address,
        metavar="[HOST:]PORT",
        help="answer HTTP with 200, or 503 if stuck; HOST is 127.0.0.1 by default",
    )
    parser.add_argument(
        "--patience",
        type=_duration,
        default="1 min",
        metavar="DURATION",
        help="of the health probe; 1 min by default",
    )
    parser.add_argument("--version", action="version", version=f"qlog-worker {THIS_RELEASE}")
    parser.add_argument("--parent", type=int, help=argparse.SUPPRESS)  # a child's end of its socket
    return parser.parse_args()


def _load(target: str) -> Runner | AsyncRunner:
    """Import MODULE[:NAME] from the current directory, and return the runner that it names."""
    module, _, name = target.partition(":")

    # Unlike python -m, an installed command lacks this directory in its path.
    sys.path.insert(0, os.getcwd())
    if os.environ.get("DJANGO_SETTINGS_MODULE"):
        # The module may import models, which needs Django to be set up.
        import_module("django").setup()
    found = getattr(import_module(module), name or "runner")
    runner = found() if callable(found) else found
    if not isinstance(runner, (Runner, AsyncRunner)):
        raise TypeError(
            f"{target} must be a runner or a function that returns one, not {type(runner).__name__}"
        )
    return runner


def _serve_health(address: tuple[str, int], is_healthy: Callable[[], bool]) -> None:
    """Answer every HTTP request with 200 or 503, in a thread."""

    class Probe(BaseHTTPRequestHandler):
        timeout = 5

        def do_GET(self) -> None:
            self.send_response(200 if is_healthy() else 503)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_HEAD = do_GET

        def log_message(self, *_: object) -> None:
            pass

    class Listener(socketserver.ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    listener = Listener(address, Probe)
    threading.Thread(target=listener.serve_forever, name="qlog health", daemon=True).start()


def _start_logging() -> None:
    """Does nothing if the application has set its logging up."""
    if not logging.getLogger("qlog").hasHandlers():
        logging.basicConfig(format="%(asctime)s [%(process)d] %(levelname)s %(name)s: %(message)s")


def _call_later(seconds: float, leave: Callable[[int], None], status: int) -> None:
    timer = threading.Timer(seconds, leave, [status])
    timer.daemon = True
    timer.start()


def _exit_after(runner: Runner | AsyncRunner, failure: int) -> None:
    """Arrange to exit EXIT_PATIENCE seconds after a run that has abandoned handlers.

    Such a handler could keep the process alive, by blocking the event loop or through threads of
    its own. The application's atexit handlers run first, for at most CLEAN_UP_PATIENCE seconds.
    The exit status is `failure` if an error has ended the run, and else 0.
    """

    # The thread that takes this runs the atexit handlers: ours, or the main one as it ends.
    cleaning_up = threading.RLock()

    def clean_up_and_exit(status: int) -> None:
        cleaning_up.acquire()
        try:
            atexit._run_exitfuncs()
            sys.stdout.flush()
        finally:
            os._exit(status)

    def on_end(error: BaseException | None) -> None:
        status = 0 if error is None else failure
        atexit.register(cleaning_up.acquire)  # The last to be registered runs first.
        _call_later(EXIT_PATIENCE, clean_up_and_exit, status)
        _call_later(EXIT_PATIENCE + CLEAN_UP_PATIENCE, os._exit, status)

    runner._on_abandoning_end = on_end


async def _run_in_loop(runner: AsyncRunner) -> None:
    stop_even_if_blocked(runner)
    await runner.run()


def _run(arguments: argparse.Namespace, failure: int) -> None:
    """Run the application's runner in this process. `failure` is the exit status of an error."""
    runner = _load(arguments.target)
    _start_logging()
    runner.stop_on_signals()

    # This only registers a callback, which exits if abandoned handlers outlive the run.
    _exit_after(runner, failure)

    is_healthy = partial(runner.is_healthy, arguments.patience)

    def report() -> None:
        report_to_parent(arguments.parent, is_healthy, runner._retire, arguments.max_memory)
        runner.stop()

    # A child reports its health to its parent, which answers the probes.
    if arguments.parent is not None:
        os.set_inheritable(arguments.parent, False)  # Programs that a handler starts must lack it.
        threading.Thread(target=report, name="qlog report", daemon=True).start()
    elif arguments.health:
        _serve_health(arguments.health, is_healthy)
    if isinstance(runner, AsyncRunner):
        asyncio.run(_run_in_loop(runner))
    else:
        runner.run()


def _run_children(arguments: argparse.Namespace) -> int:
    """Run the same command in several processes, and return the exit status."""
    _start_logging()

    # Parent appends the value of --parent: the file descriptor of each child's socket.
    command = [sys.executable, "-m", "qlog_pg", *sys.argv[1:], "--parent"]
    parent = Parent(command, arguments.processes or 1)
    if arguments.health:
        patience = as_seconds("patience", arguments.patience)
        _serve_health(arguments.health, lambda: parent.is_healthy(patience))
    return parent.run()


def main() -> NoReturn:
    """Run the worker here, or as the parent of several, and exit with its status."""
    arguments = _arguments()
    is_child = arguments.parent is not None

    # --max-memory needs a parent too, to replace the process. A child gets the same options, but
    # must not start children.
    if not is_child and (arguments.processes or arguments.max_memory):
        sys.exit(_run_children(arguments))

    # The exit status CANNOT_RUN tells the parent that replacing this child would not help.
    failure_status = CANNOT_RUN if is_child else 1
    try:
        _run(arguments, failure_status)
    except Exception:
        traceback.print_exc()
        sys.exit(failure_status)
    sys.exit(0)
