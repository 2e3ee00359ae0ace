"""Prints what the package makes of each line of test/full/clients/560_typed_forms.pl."""
import json
import sys
import time

from qlog_pg import Schedule
from qlog_pg.time.durations import as_seconds


def ticks(cron, zone, moment, count):
    schedule, found = Schedule("s", cron, queue="q", time_zone=zone), []
    while len(found) < count and (moment := schedule.tick_after(moment)) < float("inf"):
        found.append(time.strftime("%m-%d %H:%M:%S", time.gmtime(moment)))
    return ", ".join(found)


for question in map(json.loads, sys.stdin):
    try:
        print(ticks(*question) if len(question) > 1 else round(1000 * as_seconds("timeout", *question)))
    except ValueError as error:
        print("refused:", error)
