"""The statements of a job, and the end of its settings."""

import contextlib
import sys
from unittest import mock

import libraries
import psycopg
import pytest
from qlog_pg import AsyncRunner
from qlog_pg.db.connection import TracedAsyncConnection, TracedConnection
from support import SCHEMA, sql

LEFT_BEHIND = """SELECT concat(current_user, current_setting('app.tenant', true),
                               nullif(current_setting('qlog.require_ack'), 'off'))"""

libraries.install_jobs()
sql("""CREATE OR REPLACE FUNCTION qlog.choose_tenant() RETURNS void LANGUAGE plpgsql
       AS 'BEGIN EXECUTE ''SET app.tenant = 7''; SET ROLE tenant; END'""")
CHOOSE_TENANT = f"SELECT {SCHEMA}.choose_tenant()"


def seen_by_other_clients():
    """Each client holds a transaction, so that they meet all sessions of a pooler."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(psycopg.connect()) for _ in range(8)]
        return {client.execute(LEFT_BEHIND).fetchone()[0] for client in clients}


class Each:
    def assert_no_leak(self, change, **options):
        async def handle(job):
            seen.append((await self.value(job, LEFT_BEHIND)).removesuffix("on"))
            await change(job)
            await self.write(job, job.payload)

        seen = []
        self.new_queue(retry_limit=0)
        self.push(1, 2, 3, 4)
        self.work_off(self.handled_by(handle, **options))
        assert (seen, self.done(), self.stat("acked")) == (["app"] * 4, [1, 2, 3, 4], (4,))
        assert seen_by_other_clients() == {"app"}

    def test_a_set_in_a_function_ends_with_the_job(self):
        self.assert_no_leak(lambda job: self.value(job, CHOOSE_TENANT))

    @libraries.direct_only
    def test_a_job_without_a_transaction_leaves_no_setting(self):
        async def handle(job):
            seen.append(await self.value(job, LEFT_BEHIND))
            await self.value(job, CHOOSE_TENANT)
            await self.settle(job)

        seen = []
        self.push(1, 2, 3)
        self.work_off(self.handled_by(handle, atomic=False))
        assert seen == ["app"] * 3

    def test_a_handler_may_answer_its_job(self):
        async def handle(job):
            calls.append(job.payload)
            await self.write(job, job.payload)
            ids = f"CAST('{{{job.message_id}}}' AS uuid[])"
            (lease,) = sql("SELECT lease_id FROM qlog.qlog_leases WHERE queue = %s", job.queue)[0]
            answer = [
                f"queue_ack({lease}, {ids})",
                f"queue_reject({lease}, {ids})",
                f"queue_delete('{job.queue}', {ids})",
            ][job.payload - 1]
            await self.value(job, f"SELECT {SCHEMA}.{answer}")

        for outcomes in False, True:
            calls = []
            self.new_queue()
            with self.running(self.handled_by(handle, outcomes=outcomes)) as end:
                for number in 1, 2, 3:  # One at a time, so that there is only one lease.
                    self.push(number)
                    self.until_empty(end)
            assert (calls, self.done(), self.stat("dead")) == ([1, 2, 3], [1, 2, 3], (1,))

    def test_a_rollback_that_begins_another_transaction_fails_the_job(self):
        async def handle(job):
            await self.write(job, 1)
            await self.value(job, "ROLLBACK AND CHAIN -- no rollback to a savepoint")

        self.new_queue(retry_limit=0)
        self.push(1)
        self.work_off(self.handled_by(handle))
        assert ("rolled its transaction back" in self.dead(1)["1"], self.done()) == (True, [])

    def test_a_read_only_job_has_its_outcome(self):
        async def handle(job):
            await self.value(job, "SET TRANSACTION READ ONLY")
            return 7

        self.push(1)
        self.work_off(self.handled_by(handle, outcomes=True))
        outcomes = "SELECT result::text FROM qlog.job_outcomes WHERE queue = %s"
        assert (sql(outcomes, self.queue), self.stat("acked, nacked")) == ([("7",)], (1, 0))

    def test_a_step_may_choose_its_isolation_level_and_a_job_its_role(self):
        async def handle(job):
            async def step():
                await self.value(job, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
                levels.append(await self.value(job, "SHOW transaction_isolation"))
                await self.write(job, 1)

            await self.handle_of(job)
            await self.do(job.step("one", self.adapt(step)))
            await self.value(job, "SET LOCAL ROLE tenant")
            await self.write(job, 2)
            if job.payload == "stray":
                await self.value(job, "COMMIT")

        levels = []
        self.new_queue(retry_limit=0)
        self.push("stray", "usual")
        self.work_off(self.handled_by(handle))
        assert (levels, self.done()) == (["serializable"] * 2, [1, 1, 2])
        assert list(self.dead(1)) == ['"stray"']


class OnJobDb(Each):
    def test_a_set_in_executemany_ends_with_the_job(self):
        async def change(job):
            cursor = (await self.db(job)).cursor()
            await self.do(cursor.executemany("SELECT set_config(%s, '7', false)", [["app.tenant"]]))

        self.assert_no_leak(change)

    @pytest.mark.skipif(sys.version_info < (3, 14), reason="has no template strings")
    def test_a_set_in_a_template_string_ends_with_the_job(self):
        async def change(job):
            await self.execute(job, eval('t"SET app.tenant = {7:l}"'))

        self.assert_no_leak(change)

    @libraries.direct_only
    def test_a_job_without_a_transaction_gets_its_reset(self):
        for atomic in False, lambda job: job.payload % 2 == 0:
            self.assert_no_leak(lambda job: self.value(job, CHOOSE_TENANT), atomic=atomic)

    @libraries.direct_only
    def test_a_session_is_reset_only_if_it_may_have_changed(self):
        async def handle(job):
            seen.append(await self.value(job, LEFT_BEHIND))
            await self.write(job, job.payload)
            if job.payload == 4:
                await self.value(job, CHOOSE_TENANT)

        seen = []
        connection = TracedAsyncConnection if self.kind is AsyncRunner else TracedConnection
        self.push(*range(1, 8))
        spy = mock.patch.object(
            connection, "qlog_send", autospec=True, side_effect=connection.qlog_send
        )
        with spy as send:
            self.work_off(self.handled_by(handle, atomic=False))

        # The first reset starts the watch.
        assert (seen, send.call_count) == (["app"] * 7, 2)

    @libraries.direct_only
    def test_a_set_between_steps_ends_with_the_job(self):
        async def handle(job):
            seen.append(await self.value(job, LEFT_BEHIND))
            await self.value(job, "SET app.tenant = 7")
            await self.do(job.step("one", self.adapt(lambda: self.write(job, 1))))

        seen = []
        self.push(1, 2)
        self.work_off(self.handled_by(handle, atomic=False))
        assert (seen, self.done()) == (["app"] * 2, [1, 1])

    @libraries.direct_only
    def test_a_set_after_a_stray_commit_ends_with_the_job(self):
        async def handle(job):
            seen.append(await self.value(job, LEFT_BEHIND))
            await self.value(job, "COMMIT")
            await self.value(job, CHOOSE_TENANT)
            if job.payload == 2:
                await self.value(job, "BEGIN")

        seen = []
        self.push(1, 2, 3)
        self.work_off(self.handled_by(handle))
        assert (seen, self.stat("acked")) == (["appon"] * 3, (3,))


class TestDb(OnJobDb, libraries.Db):
    def test_a_pipeline_cannot_end_the_transaction(self):
        async def handle(job):
            db = await self.db(job)
            with db.pipeline():
                db.execute(job.payload)
                db.execute("INSERT INTO done VALUES (1)")

        self.new_queue(retry_limit=0)
        self.push("COMMIT", "ROLLBACK", "SELECT")
        self.work_off(self.handled_by(handle))
        assert (sorted(self.dead(2)), self.done()) == (['"COMMIT"', '"ROLLBACK"'], [1])


class TestAsyncDb(OnJobDb, libraries.AsyncDb):
    pass


class TestDjango(Each, libraries.Dj):
    pass


class TestSession(Each, libraries.Session):
    pass


class TestAsyncSession(Each, libraries.AsyncSession):
    pass
