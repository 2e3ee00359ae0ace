"""Runs the schedules of its argument, and stops at the first job of the queue "last"."""
import json
import sys

from qlog_pg import Runner, Schedule

runner = Runner("", {"last": lambda job: runner.stop()}, schedules=[Schedule(**options, catch_up="1 d") for options in json.loads(sys.argv[1])])
runner.run()
