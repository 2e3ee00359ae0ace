"""Gives each test an application with a new queue, and starts its workers. QlogPackages.pm sets the variables."""
import contextlib
import json
import os
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import psycopg
import pytest
from shop import make_app

PATIENCE = int(os.environ["PG_TEST_TIMEOUT_DEFAULT"])
ADMIN = {**psycopg.conninfo.conninfo_to_dict(os.environ["QLOG_ADMIN"]), "dbname": os.environ["PGDATABASE"]}

IS_RELEASE_RUN = bool(os.environ.get("QLOG_RELEASE_RUN"))
slow = pytest.mark.skipif(not IS_RELEASE_RUN, reason="only in a release run")


def direct_url(user: str, **more: object) -> str:
    return "postgresql://?" + urlencode({**ADMIN, "user": user, **more})


def until(condition: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "gave up waiting"
        time.sleep(0.1)


class Shop:
    def __init__(self, folder: Path) -> None:
        self.folder, self.queue = folder, "q" + uuid.uuid4().hex[:8]
        self.processes: list[subprocess.Popen[bytes]] = []
        self.admin = psycopg.connect(**ADMIN, autocommit=True)
        (folder / "runs").touch()
        self.configure()

    def configure(self, **settings: Any) -> None:
        self.settings = {"queue": self.queue, "folder": str(self.folder), **settings}
        self.app = make_app(**self.settings)

    def sql(self, statement: str) -> list[Any]:
        """QUEUE stands for the name of the test's queue."""
        cursor = self.admin.execute(statement.replace("qlog.", os.environ["QLOG_SCHEMA"] + ".").replace("QUEUE", self.queue))
        return cursor.fetchall() if cursor.description else []

    def send(self, task: str, *arguments: object, **options: Any) -> Any:
        return self.app.tasks[task].apply_async(arguments, **options)

    def start(self, *arguments: str) -> "subprocess.Popen[bytes]":
        environment = {**os.environ, "SHOP": json.dumps(self.settings), "PYTHONPATH": f"{Path(__file__).parent}:{os.environ['PYTHONPATH']}"}
        with open(self.folder / "log", "a") as log:
            self.processes.append(subprocess.Popen([sys.executable, "-m", "celery", "-q", "-A", "shop", *arguments], cwd=self.folder,
                                                   env=environment, stdout=log, stderr=log, start_new_session=True))
        return self.processes[-1]

    def worker(self, pool: str, *more: str) -> "subprocess.Popen[bytes]":
        return self.start("worker", "--pool", pool, "--concurrency=2", "--hostname=w@test", *more)

    def runs(self) -> list[str]:
        return sorted((self.folder / "runs").read_text().split())

    def log(self) -> str:
        return (self.folder / "log").read_text()

    def states(self) -> list[str]:
        return [state for state, in self.sql("SELECT state FROM qlog.qlog_messages WHERE queue = 'QUEUE' ORDER BY 1")]

    @contextlib.contextmanager
    def outage(self, mode: str = "fast") -> Iterator[None]:
        ((data,),) = self.sql("SHOW data_directory")
        pg_ctl = ["pg_ctl", "-D", data, "-l", f"{data}/restarted.log", "-t", str(PATIENCE)]
        subprocess.run([*pg_ctl, "stop", "-m", mode], check=True)
        try:
            yield
        finally:
            subprocess.run([*pg_ctl, "start"], check=True)
            self.admin = psycopg.connect(**ADMIN, autocommit=True)

    def ping(self) -> list[Any]:
        return self.app.control.ping(limit=1, timeout=PATIENCE)


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    made = Shop(tmp_path)
    yield made
    for process in made.processes:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
    with contextlib.suppress(FileNotFoundError):
        print(made.log())
    made.admin.close()
