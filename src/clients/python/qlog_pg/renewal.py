"""Keeping a lease while its messages are handled."""

import contextlib
import logging
import threading
from typing import Any, Iterator

import psycopg

log = logging.getLogger("qlog")


@contextlib.contextmanager
def renewing(conninfo: str, sql: str, values: dict[str, Any], seconds: float) -> Iterator[None]:
    """Run sql whenever a third of the lease's time has passed. It returns the seconds that are left, or NULL.

    A thread does this, so a handler may block, even in an event loop. It connects for each renewal, because the
    handler's connection is in use, and most leases need none.
    """
    done = threading.Event()

    def renew(left: float) -> None:
        pause = left / 3
        while not done.wait(max(pause, 0.01)):
            try:
                with psycopg.connect(conninfo, autocommit=True) as connection:
                    [[left]] = connection.execute(sql, values).fetchall()
            except psycopg.Error as error:
                log.warning("could not renew lease %s: %s", values["lease_id"], error)
                pause = min(max(pause, 0.1), 1)
                continue
            if left is None:
                return
            pause = left / 3

    threading.Thread(target=renew, args=[seconds], name="qlog renewal", daemon=True).start()
    try:
        yield
    finally:
        done.set()
