"""An application of Celery. As a program, it sends the tasks of each round."""

import psycopg
from celery import Celery
from qlog_pg.celery import send_through
from rounds import FOLDER, is_announced, take_part, until

app = Celery("shop")
app.conf.broker_transport = "qlog_pg.celery:Transport"
app.conf.broker_url = "postgresql:///shop"
app.conf.broker_transport_options = {"lease": "10 s"}
app.conf.task_acks_late = True


@app.task(name="write", bind=True, autoretry_for=[psycopg.OperationalError], max_retries=None, default_retry_delay=0.2)
def write(task, number, what):
    if what == "retried" and not task.request.retries:
        raise task.retry()
    if what == "held":
        (FOLDER / f"celery holds {number}").touch()
        until(lambda: is_announced(f"finish {number}"))
    with psycopg.connect() as db:
        db.execute("INSERT INTO done VALUES ('celery', %s, %s)", [number, what])


def begin(number):
    with psycopg.connect() as db, send_through(db):
        write.delay(number, "retried")
        db.commit()
        write.delay(number, "rolled back")
        db.rollback()
    (write.si(number, "held") | write.si(number, "chained")).delay()
    until(lambda: is_announced(f"celery holds {number}"))


def finish(number):
    write.apply_async([number, "delayed"], countdown=0.2)
    until(app.control.ping)


if __name__ == "__main__":
    take_part("celery", begin, finish)
