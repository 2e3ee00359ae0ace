"""The application of celery_brokers.py: celery_app.py BROKER_URL work | send SECONDS | one COUNTDOWN"""
import json
import sys
import time

from celery import Celery
from measure import doc

url, action, *numbers = sys.argv[1:]
app = Celery(broker=url)
if url.startswith("postgresql"):
    app.conf.broker_transport = "qlog_pg.celery:Transport"


@app.task(name="nothing", acks_late=True, ignore_result=True)
def nothing(payload: object) -> None:
    pass


def send_for(seconds: float) -> float:
    began, count, payload = time.monotonic(), 0, json.loads(doc(0))
    while time.monotonic() < began + seconds:
        nothing.delay(payload)
        count += 1
    return count / (time.monotonic() - began)


if action == "work":
    app.worker_main(["--quiet", "worker", "--loglevel=ERROR", "--without-gossip", "--without-mingle"])
elif action == "send":
    send_for(0.5)
    print(send_for(float(numbers[0])))
else:
    nothing.apply_async([json.loads(doc(0))], countdown=int(numbers[0]))
