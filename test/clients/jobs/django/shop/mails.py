"""Only the URLconf imports this module."""

from django.tasks import task


@task
def send():
    return "sent"
