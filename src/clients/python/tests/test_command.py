"""The command qlog-worker, and the children that handlers fork."""

import contextlib
import http.client
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

from flavors import RunnerTest
from support import PATIENCE, sql, until

APPLICATION = """
import asyncio, atexit, multiprocessing, os, signal, sys, time
from qlog_pg import AsyncRunner, Runner

ballast = []
atexit.register(print, "cleaned up", file=sys.stderr)

def handle(job):
    job.db.execute("INSERT INTO done VALUES (%s)", [os.getpid()])
    if job.payload == "fork":
        for _ in range(5):
            child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[3600])
            child.start()
            child.terminate()
            child.join()
    if job.payload == "grow":
        ballast.append(b"x" * (150 << 20))
        time.sleep(1.5)
    if job.payload == "slow":
        time.sleep(2)
    if job.payload == "hang":
        time.sleep(3600)

async def block(job):
    # Like psycopg2, this call does not return to Python at a signal.
    os.system("trap '' TERM; echo blocking >&2; exec sleep 3600 >&- 2>&-")

async def get_signals(job):
    if job.payload == "fork":
        child = multiprocessing.get_context("fork").Process(target=interrupt_self)
        child.start()
        child.join()
    if job.payload == "own":
        signal.signal(signal.SIGTERM, lambda *_: None)
        signal.raise_signal(signal.SIGTERM)
    await (await job.db()).execute("INSERT INTO done VALUES (%s)", [os.getpid()])

def interrupt_self():
    signal.raise_signal(signal.SIGINT)

runner = Runner("", {os.environ["QUEUE"]: handle}, concurrency=1, shutdown_timeout="100 ms")
blocking = lambda: AsyncRunner("", {os.environ["QUEUE"]: block}, shutdown_timeout="100 ms")
signalled = lambda: AsyncRunner("", {os.environ["QUEUE"]: get_signals})
patient = Runner("", {os.environ["QUEUE"]: handle}, shutdown_timeout=None)
missing = Runner("", {"missing": handle})

def like_uvloop():
    class Loop(asyncio.SelectorEventLoop):
        def run_forever(self):
            self.add_signal_handler(signal.SIGUSR1, lambda: self.got_it.set())
            super().run_forever()

    class Policy(asyncio.DefaultEventLoopPolicy):
        _loop_factory = Loop

    asyncio.set_event_loop_policy(Policy())

    async def handle(job):
        got_it = Loop.got_it = asyncio.Event()
        signal.raise_signal(signal.SIGUSR1)
        await got_it.wait()
        await block(job)

    return AsyncRunner("", {os.environ["QUEUE"]: handle}, shutdown_timeout=None)

def untidy():
    import qlog_pg.command
    qlog_pg.command.EXIT_PATIENCE = qlog_pg.command.CLEAN_UP_PATIENCE = 0.5
    atexit.register(time.sleep, 3600)
    atexit.register(print, "cleaning", file=sys.stderr)
    return blocking()
"""


@unittest.skipIf(os.environ["PGDATABASE"] == "pooled", "a pooler makes no difference")
class Command(RunnerTest):
    @contextlib.contextmanager
    def command(self, *arguments):
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "application.py").write_text(APPLICATION)
            with subprocess.Popen(
                [sys.executable, "-m", "qlog_pg", *arguments],
                cwd=folder,
                env={**os.environ, "QUEUE": self.queue},
                stderr=subprocess.PIPE,
                text=True,
                start_new_session=True,
            ) as process:
                try:
                    yield process
                finally:
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGKILL)

    def ends(self, process, status, text=""):
        """The pipe ends only when all children have ended too."""
        printed = process.communicate(timeout=PATIENCE)[1]
        self.assertEqual(process.returncode, status, printed)
        self.assertIn(text, printed)

    def work(self, payload):
        """Return the pid that has run a job."""
        sql("DELETE FROM done")
        self.push(payload)
        until(self.done)
        return self.done()[0]

    def handler_is_running(self):
        """A leased job may not have started yet, and a stop would give it back."""
        return sql("""SELECT 1 FROM pg_stat_activity
                      WHERE state = 'idle in transaction' AND starts_with(query, 'INSERT')""")

    def test_forked_children_end_at_sigterm(self):
        with self.command("application") as process:
            self.assertEqual(self.work("fork"), process.pid)
            process.terminate()
            self.ends(process, 0)

    def test_one_ctrl_c_that_a_wrapper_repeats_is_one_stop(self):
        for options in [], ["--processes", "1"]:
            self.new_queue()
            with self.command("application:patient", *options) as process:
                self.work(None)
                self.push("slow")
                until(self.handler_is_running)
                os.killpg(process.pid, signal.SIGINT)
                time.sleep(0.05)
                process.send_signal(signal.SIGINT)
                self.ends(process, 0)
            self.assertEqual(self.stat("acked"), (2,))

    def test_later_signal_ends_the_process(self):
        for options, status in ([], -signal.SIGINT), (["--processes", "1"], 1):
            self.new_queue()
            with self.command("application:patient", *options) as process:
                self.push("hang")
                until(self.handler_is_running)
                while process.poll() is None:
                    process.send_signal(signal.SIGINT)
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        process.wait(3)
                self.ends(process, status)

    def test_processes_are_replaced(self):
        with self.command("application", "--max-memory", "150") as process:
            first = self.work("grow")
            until(lambda: self.work(None) != first)
            second = self.done()[0]
            until(lambda: self.stat("waiting") == (1,))
            os.kill(second, signal.SIGKILL)
            until(
                lambda: (
                    not sql(
                        "SELECT 1 FROM pg_stat_activity WHERE application_name LIKE %s",
                        f"qlog %:{second}",
                    )
                )
            )
            self.assertNotIn(self.work(None), (first, second, process.pid))
            process.kill()
            self.ends(process, -signal.SIGKILL, "has grown to")

    def test_probe_and_stop(self):
        def status():
            with (
                contextlib.suppress(OSError),
                contextlib.closing(http.client.HTTPConnection(*address, timeout=PATIENCE)) as probe,
            ):
                probe.request("GET", "/")
                return probe.getresponse().status

        for jobs, arguments in (
            (2, ["application", "--processes", "2"]),
            (1, ["application:blocking"]),
        ):
            self.new_queue()
            with (
                socket.socket() as reserved
            ):  # It does not listen, so the command can bind the port too.
                reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                reserved.bind(("127.0.0.1", 0))
                address = reserved.getsockname()
                with self.command(
                    *arguments, "--health", str(address[1]), "--patience", "3 s"
                ) as process:
                    until(lambda: status() == 200)
                    self.push(*["hang"] * jobs)
                    until(lambda: self.stat("leased") == (jobs,) and status() == 503)
                    os.killpg(process.pid, signal.SIGTERM)  # as systemd does
                    self.ends(process, 0, "at the shutdown")
            until(lambda: self.stat("ready, nacked") == (jobs, 0))

    def test_a_signal_stops_a_runner_whose_event_loop_is_blocked(self):
        with self.command("application:blocking") as process:
            self.push("hang")
            self.assertEqual(process.stderr.readline(), "blocking\n")
            process.terminate()
            self.ends(process, 0, "at the shutdown")
        self.assertEqual(self.stat("ready, nacked"), (1, 0))

    def test_signals_reach_both_the_runner_and_a_loop_that_takes_the_wakeup_fd(self):
        with self.command("application:like_uvloop") as process:
            self.push("block")
            self.assertEqual(process.stderr.readline(), "blocking\n")

            # The first signal waits for the job for ever, and a later one ends the process.
            until(lambda: process.terminate() or process.poll())
            self.assertEqual(process.returncode, 128 + signal.SIGTERM)

    def test_signals_for_a_child_or_for_the_application_are_no_stop(self):
        with self.command("application:signalled") as process:
            for payload in "fork", "own", None:
                self.assertEqual(self.work(payload), process.pid)
            process.send_signal(signal.SIGINT)
            self.ends(process, 0)

    def test_the_application_cleans_up_in_each_process(self):
        with self.command("application", "--processes", "2") as process:
            until(lambda: self.stat("waiting") == (2,))
            process.terminate()
            self.ends(process, 0, "cleaned up")

    def test_a_forced_exit_cleans_up_once_and_not_for_ever(self):
        with self.command("application:untidy") as process:
            self.push("hang")
            self.assertEqual(process.stderr.readline(), "blocking\n")
            process.terminate()
            printed = process.communicate(timeout=PATIENCE)[1]
            self.assertEqual((process.returncode, printed.count("cleaning")), (0, 1), printed)

    def test_mistakes(self):
        for arguments, status, text in (
            (["application:ballast"], 1, "must be a runner"),
            (["application", "--processes", "0"], 2, "from 1 on"),
            (["application:missing", "--processes", "1"], 1, '"missing" does not exist'),
        ):
            with self.command(*arguments) as process:
                self.ends(process, status, text)
