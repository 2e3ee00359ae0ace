"""Tasks that always meet a conflict, or an unavailable service."""

from django.db import OperationalError
from django.tasks import task

from qlog_pg import Unavailable

from .models import Account, Note
from .support import WorkerTestCase, drain, names, rows


# After a death by conflicts, a group spares its other jobs for a while. No other test has conflicts in this queue.
@task(queue_name="urgent")
def deadlock() -> None:
    rows("DO $$ BEGIN RAISE deadlock_detected; END $$")


refusals = []


@task
def call_service() -> None:
    Account.objects.create(name="called")
    if refusals:
        raise Unavailable(refusals.pop())


class Conflicts(WorkerTestCase):
    def test_only_the_last_conflict_finishes_a_task(self) -> None:
        result = deadlock.enqueue()
        drain(result, retry_limit=0)
        notes = Note.objects.filter(text__startswith=result.id).order_by("pk")
        self.assertEqual([note.text.split()[1].split("/")[0] for note in notes], ["RUNNING"] * 17 + ["FAILED"])
        self.assertEqual((result.status, result.errors[0].exception_class), ("FAILED", OperationalError))

    def test_a_refusal_rolls_back_and_finishes_no_task(self) -> None:
        refusals.extend(["3600", None])
        result = call_service.enqueue()
        drain(result, retry_limit=0)
        notes = Note.objects.filter(text__startswith=result.id).order_by("pk")
        self.assertEqual([note.text.split()[1].split("/")[0] for note in notes], ["RUNNING"] * 3 + ["SUCCESSFUL"])
        self.assertEqual((result.status, names()), ("SUCCESSFUL", ["called"]))
