"""The tasks for long/bad_days.pl, and its empty URLconf. Each payment writes its row, and then enqueues."""

from django.db import connection
from django.tasks import task

urlpatterns = []


@task(queue_name="thanks")
def thank(number):
    return number


@task(queue_name="payments")
def pay(number):
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO payment VALUES (%s, 1)", [number])
    thank.enqueue(number)
