"""What a task sets in its session does not reach the next task."""

from unittest import mock

from django.db import connection, transaction
from django.tasks import task
from django.tasks.signals import task_finished, task_started

from .support import WorkerTestCase, drain, rows

SET_TENANT = "SET app.tenant = ann; SET ROLE plain"
STATE = "SELECT concat(current_user, current_setting('app.tenant', true)), pg_backend_pid()"


@task
def look(then=None):
    [state] = rows(STATE)
    if then == "set":
        rows(SET_TENANT)
    if then == "set after the commit":
        transaction.on_commit(lambda: rows(SET_TENANT))
    if then == "enqueue after the commit":
        transaction.on_commit(look.enqueue)
    if then == "fail":
        raise ValueError
    return state


class Sessions(WorkerTestCase):
    def after(self, *arguments, **options):
        """Run a task for each argument. Return what the others than the first have found, and the number of their sessions."""
        results = [look.enqueue(argument) for argument in arguments]
        drain(*results, concurrency=1, retry_limit=0, **options)
        states = [result.return_value for result in results[1:]]
        return {found for found, _ in states}, len({pid for _, pid in states})

    def receive(self, signal, receiver):
        signal.connect(receiver, weak=False)
        self.addCleanup(signal.disconnect, receiver)

    def test_a_set_ends_with_its_task(self):
        self.assertEqual(self.after(*["set"] * 4), ({"app"}, 1))

    def test_on_commit_costs_the_connection_only_if_it_sets_something(self):
        self.assertEqual(self.after(*["set after the commit"] * 4), ({"app"}, 3))
        self.assertEqual(self.after(*["enqueue after the commit"] * 4), ({"app"}, 1))

    def test_a_task_that_is_not_atomic_keeps_its_connection_unless_it_sets_something(self):
        with mock.patch.dict(connection.settings_dict, CONN_MAX_AGE=600):
            self.assertEqual(self.after(*[None] * 4, atomic=False), ({"app"}, 1))
            self.assertEqual(self.after(*["set"] * 4, atomic=False), ({"app"}, 3))

    def test_what_task_started_sets_holds_for_that_task_only(self):
        self.receive(task_started, lambda task_result, **_: task_result.args == ["mine"] and rows("SET app.tenant = ann"))
        self.assertEqual(self.after(None, "mine")[0], {"appann"})
        self.assertEqual(self.after("mine", None)[0], {"app"})

    def test_task_finished_leaves_no_setting(self):
        self.receive(task_finished, lambda **_: rows("SET app.tenant = ann"))
        self.assertEqual(self.after("fail", None, None)[0], {"app"})

    def test_reset_settings_can_be_turned_off(self):
        self.receive(task_finished, lambda **_: rows("RESET ROLE"))
        self.assertEqual(self.after("set", None, reset_settings=False)[0], {"appann"})
