"""How long jobs end: lost replies, expired leases, attempts that are reset, and named waits."""

import asyncio
import contextlib
import logging
import os
import time
from unittest import mock

import libraries
import psycopg
import pytest
from qlog_pg import AsyncRunner, Handler, Reject, Runner, StepFailed, job_send, push
from qlog_pg.db.own_statements import OwnStatements
from support import PATIENCE, SCHEMA, _db, install_jobs, sql, until


def setup_module():
    install_jobs()


@contextlib.contextmanager
def losing_reply(word, arrives=True):
    """The first of the runner's own statements with this word loses its connection."""
    value, lost = OwnStatements.value, []

    def lose(statements, text):
        if lost or word not in text:
            return value(statements, text)
        lost.append(value(statements, text) if arrives else None)
        statements.close()
        raise psycopg.OperationalError("the reply is lost")

    with mock.patch.object(OwnStatements, "value", lose):
        yield
    assert lost


@contextlib.contextmanager
def closed_dead_letters():
    view = f"{SCHEMA}.qlog_dead_letters"
    database = os.environ["PGDATABASE"]
    with psycopg.connect(os.environ["QLOG_ADMIN"], dbname=database, autocommit=True) as admin:
        admin.execute(f"REVOKE SELECT ON {view} FROM PUBLIC")
        try:
            yield
        finally:
            admin.execute(f"GRANT SELECT ON {view} TO PUBLIC")


class TestEndings(libraries.Db):
    def errors(self):
        return [each.getMessage() for each in self.log.buffer if each.levelno == logging.ERROR]

    def mourning(self, handle, all_deaths):
        self.told = []
        self.log.flush()
        options = {
            "on_death": lambda *death: self.told.append(death),
            **({} if all_deaths else {"all_deaths": False}),
        }
        return Runner("", {self.queue: handle}, **options)

    def expire(self):
        sql("SELECT FROM qlog.queue_pop(%s::text, lease => '1 ms', wait => '60 s')", self.queue)

    def test_a_late_try_counts_once(self):
        def handle(job):
            def hang():
                calls.append(job.attempt)
                job.cancelled.wait()

            with contextlib.suppress(StepFailed):
                job.step("ship", hang, retries=1, backoff="1 ms")

        for arrives in True, False:
            calls = []
            self.new_queue(retry_limit=-1, retry_delay="0")
            self.push(1)
            with losing_reply("job_fail_step", arrives):
                self.work_off(Runner("", {self.queue: handle}, timeout="500 ms"))
            assert len(calls) == 2

    def test_a_death_is_logged_although_the_reply_is_lost(self):
        def handle(job):
            if word == "job_give_up":
                job.step("ship", lambda: 1 / 0, retries=0)
            raise Reject("no") if word == "queue_reject" else ValueError("é" * 2000)

        for word, all_deaths, keeps in [
            ("queue_nack", False, True),
            ("queue_nack", True, False),
            ("queue_reject", True, True),
            ("job_give_up", True, True),
        ]:
            self.new_queue(retry_limit=0, dead_letters=keeps)
            self.push(1)
            with losing_reply(word):
                self.work_off(self.mourning(handle, all_deaths))
            assert (len(self.errors()), len(self.told)) == (1, all_deaths), word

    def test_a_deleted_job_has_not_died(self):
        def handle(job):
            sql("DELETE FROM qlog.qlog_messages WHERE queue = %s", self.queue)
            raise Reject("no")

        self.push(1)
        with losing_reply("queue_reject"):
            self.work_off(self.mourning(handle, True))
        assert (self.errors(), self.told) == ([], [])

    def test_an_expired_job_is_reported_once(self):
        for all_deaths in False, True:
            self.new_queue(retry_limit=0)
            job_id = push(_db, self.queue, {"n": 1}, headers={"a": 2}, partition="p")
            self.expire()
            with self.running(self.mourning(print, all_deaths)):
                until(self.errors)
                until(lambda: len(self.told) == all_deaths)
            told, (error,) = self.told, self.errors()
            assert f'{job_id} is dead: queue "{self.queue}", attempt 1: lease expired' in error
            self.mourning(print, True).drain()
            assert (self.errors(), self.told) == ([], [])
        ((job, error),) = told
        assert (job.payload, job.headers, job.partition) == ({"n": 1}, {"a": 2}, "p")
        assert job.is_last_attempt and "lease expired" in str(error)

    def test_an_expired_job_is_reported_where_dead_letters_are_closed(self):
        self.new_queue(retry_limit=0)
        for n, answer in enumerate([None, "reject", "nack", None]):
            self.push(n)
            if answer is None:
                self.expire()
            else:
                pop = "qlog.queue_pop(%s::text)"
                sql(f"SELECT qlog.queue_{answer}(lease_id, reason => 'no') FROM {pop}", self.queue)
            self.dead(n + 1)
        with closed_dead_letters():
            self.mourning(print, True).drain()
        assert [job.payload for job, _ in self.told] == [0, 3]
        assert ["may not read the reason" in each for each in self.errors()] == [True, True]

    def test_large_letters_are_read_as_the_hook_gets_to_them(self):
        def hook(job, error):
            time.sleep(0.05)  # A runner that reads ahead gets the time for that.
            logged.append(len(self.errors()))

        logged, handlers = [], {}
        for _ in range(2):
            self.new_queue(retry_limit=0)
            handlers[self.queue] = print
            for _ in range(2):
                self.push("x" * 5_000_000)
                self.expire()
            until(lambda: self.stat("dead") == (2,))
        Runner("", handlers, on_death=hook, all_deaths=True, shutdown_timeout=PATIENCE).drain()
        assert logged == [1, 2, 3, 4]

    def test_an_expired_job_without_a_letter_is_counted(self):
        self.new_queue(retry_limit=0, dead_letters=False)
        self.push(1)
        self.expire()
        with self.running(self.mourning(print, False)):
            until(self.errors)
        assert self.errors()[0].startswith(f'1 messages are dead: queue "{self.queue}"')

    def test_only_failures_without_progress_add_up(self):
        def handle(job):
            attempts.append(job.attempt)
            for name in "abc":
                job.step(name, lambda: 1 / (job.attempt == 2 and name != "c"))

        for resets, expected in (True, [1, 2, 1, 2, 1, 2]), (False, [1, 2]):
            attempts = []
            self.push(1)
            self.work_off(Runner("", {self.queue: Handler(handle, reset_attempts=resets)}))
            assert attempts == expected

    def test_the_helpers_know_named_waits(self):
        def handle(job):
            first = job.wait_for("a", "1 day", wait_name="first")
            job.step("remind", lambda: None)
            second = job.wait_for("a", "1 day", wait_name="second")
            seen.append((first, second, job.wait_for_any(["a", "b"], wait_name="third")))

        seen = []
        runner = Runner("", {self.queue: Handler(handle, reset_attempts=True)})
        with psycopg.connect() as db:
            runner.run_job(db, self.queue, 1, attempt=2, events={"b": 2}, replay=True)
        self.push(1)
        runner.drain(skip_waits=True, events={"b": 2}, replay=True)
        assert seen == [(None, None, ("b", 2))] * 2

    def repeats(self):
        return [line for line in self.logged().splitlines() if "a second time" in line]

    def test_a_named_wait_warns_if_it_returns_an_event_again(self):
        for first_wait, count in [
            (lambda job: job.wait_for("a", wait_name="first"), 1),
            (lambda job: job.wait_for("a"), 1),
            (lambda job: job.wait_for_any(["a", "c"]), 1),
            (lambda job: job.wait_for("b", wait_name="first"), 0),
            (lambda job: job.wait_for("c", "0 s", wait_name="first"), 0),
        ]:

            def handle(job):
                first_wait(job)
                job.sleep("nap", "1 ms")  # The first wait is then replayed.
                seen.append(job.wait_for_any(["a", "c"], wait_name="second"))
                job.wait_for("c", "0 s", wait_name="third")

            seen, runner = [], Runner("", {self.queue: handle})
            for job_id in push(_db, self.queue, 1), push(_db, self.queue, 2):
                job_send(_db, self.queue, job_id, "a", 1)
                job_send(_db, self.queue, job_id, "b", 2)
            self.log.flush()
            self.work_off(runner)
            assert (set(seen), len(self.repeats())) == ({("a", 1)}, count)
            with psycopg.connect() as db:
                runner.run_job(db, self.queue, 1, events={"a": 1, "b": 2}, replay=True)
            assert len(self.repeats()) == 2 * count

    def test_that_warning_comes_with_asyncio_too(self):
        async def handle(job):
            for name in "first", "second":
                await job.wait_for("a", wait_name=name)

        job_id = push(_db, self.queue, 1)
        asyncio.run(AsyncRunner("", {self.queue: handle}).drain(skip_waits=True, events={"a": 1}))
        (warning,) = self.repeats()
        assert f"{job_id} in queue" in warning and "'second' has returned the event 'a'" in warning

    def test_wrong_names_and_options(self):
        def handle(job):
            for _ in range(2):
                job.wait_for("a", "0 s", wait_name=job.payload)

        self.push("{a}", "twice", 7)
        Runner("", {self.queue: handle}).drain(skip_waits=True)
        reasons = self.dead(3)
        assert "must not begin" in reasons['"{a}"']
        assert "came twice; a job gets only one event of each name" in reasons['"twice"']
        assert "must be a text" in reasons["7"]
        with pytest.raises(ValueError, match="has no steps"):
            Handler(print, batch=2, reset_attempts=True)
