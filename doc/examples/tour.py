# The worker for tour.sql. Run it in the source tree:
#
#   $ sudo apt install -y python3-psycopg
#   $ PYTHONPATH=src/clients/python python3 doc/examples/tour.py

from qlog_pg import Job, Runner, Schedule


def send(job: Job[dict[str, str]]) -> None:
    if "@" not in job.payload["to"]:
        raise ValueError("bad address")
    print(f"mail to {job.payload['to']}")


report = Schedule("report", "* * * * *", queue="mail", payload={"to": "boss@example.com"})
runner = Runner("", {"mail": send}, schedules=[report])
runner.stop_on_signals()
runner.run()
