from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished, task_started

from .models import Note


@task(takes_context=True)
def write(context, text, failures=0):
    Note.objects.create(text=text)
    context.job.progress(50)
    if context.attempt <= failures:
        raise KeyError(text)
    return context.attempt, context.task_result.id


@task(takes_context=True, queue_name="urgent")
async def write_async(context, text):
    await Note.objects.acreate(text=text)
    if context.attempt == 1:
        raise KeyError(text)
    return (await write.aenqueue("chained")).id


@task
def return_model():
    return Note.objects.create(text="no JSON")


def undeclared():
    Note.objects.create(text="undeclared")


@receiver([task_started, task_finished])
def note_signal(task_result, **_):
    stored = task_result.task.get_result(task_result.id).status
    Note.objects.create(text=f"{task_result.id} {task_result.status}/{stored}")
