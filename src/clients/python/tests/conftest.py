"""Gives the tests outside unit/ a server: the one that QLOG_SCHEMA announces, or a private one."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).absolute().parent
PACKAGE = TESTS.parent

# This runs beside the private server, which lasts until its input ends.
PRINT_ENVIRONMENT_AND_WAIT = """
import json, os, sys
print(json.dumps(dict(os.environ)), flush=True)
sys.stdin.read()
"""


def start_server(config):
    with_server = PACKAGE.resolve().parents[2] / "test/clients/with_server.sh"
    if not with_server.exists():
        pytest.exit("only tests/unit runs outside the source tree of qlog")
    server = subprocess.Popen(
        [with_server, sys.executable, "-c", PRINT_ENVIRONMENT_AND_WAIT],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    config.add_cleanup(server.communicate)
    environment = server.stdout.readline()
    if not environment:
        pytest.exit(f"the server did not start; for the reason, run {with_server} true")
    os.environ.clear()
    os.environ.update(json.loads(environment))


def pytest_configure():
    # The programs that the tests start must find the package too.
    os.environ["PYTHONPATH"] = str(PACKAGE)
    # Some tests look at the names that a runner gives its connections.
    os.environ.pop("PGAPPNAME", None)


def pytest_collectstart(collector):
    # The modules connect when they are imported, so a fixture would come too late.
    needs_server = isinstance(collector, pytest.Module) and collector.path.parent.name != "unit"
    if needs_server and "QLOG_SCHEMA" not in os.environ:
        start_server(collector.config)
