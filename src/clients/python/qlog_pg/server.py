"""Connecting to one of several hosts, and what is known of the server."""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import re
import socket
from time import monotonic
from typing import Any, Awaitable, Callable, Coroutine, Iterator, Protocol, TypeVar

import psycopg
from psycopg.conninfo import conninfo_to_dict
from psycopg.errors import ConnectionTimeout

from .extension import Extension
from .line import Address, Backend, Line
from .options import BATCH_MAX
from .own import OwnConnections
from .reports import sqlstate

T = TypeVar("T")
Parameters = dict[str, Any]

_DEFAULTS = {
    "connect_timeout": 5,
    "keepalives_idle": 5,
    "keepalives_interval": 2,
    "keepalives_count": 3,
}
_PERMANENT = ("22", "42", "54")  # a bad argument, a missing queue or privilege, a fixed limit

# libpq gives no SQLSTATE for a refused connection, and the text may be in any language. Two spaces follow the severity of the server's own errors.
_REFUSED, _NOT_FOR_ROOM = (
    ":  ",
    re.compile("database system|authentication|pg_hba|does not exist|terminating"),
)
FULL_FOR = 5  # For so many seconds after a refusal, the server counts as full.


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends, because all that it awaits blocks. So threads and tasks can share their code."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking coroutine has suspended")


def literal(value: object) -> str:
    return (
        "NULL"
        if value is None
        else "E'" + str(value).replace("\\", "\\\\").replace("'", "''").replace("\0", "") + "'"
    )


def array(values: Any) -> str:
    return f"ARRAY[{', '.join(map(literal, values))}]::text[]"


def is_permanent(error: BaseException) -> bool:
    return sqlstate(error).startswith(_PERMANENT)


def pauses() -> Iterator[float]:
    """Yield the growing pauses between tries."""
    for failures in itertools.count(1):
        yield random.uniform(0.05, 0.1) * 2 ** min(failures, 5)


class Silence(psycopg.OperationalError):
    """The runner has given up a connection on which no reply came."""


class Lender(Protocol):
    def take(self) -> Any: ...

    def put(self, connection: Any, was_lent: bool) -> None: ...


class Server:
    """What all connections of a runner share."""

    def __init__(self, conninfo: str) -> None:
        given = conninfo_to_dict(conninfo)
        environment = (
            {}
            if "service" in given
            else {
                each.keyword.decode(): each.val.decode()
                for each in psycopg.pq.Conninfo.get_defaults()
                if each.val
            }
        )
        chosen = {**environment, **given}
        hosts, numbers, ports = (str(chosen.get(name, "")).split(",") for name in Address._fields)
        count = max(len(hosts), len(numbers))
        if any(len(items) != count and items != [""] for items in (hosts, numbers)) or len(
            ports
        ) not in (1, count):
            raise ValueError(
                "the connection string must have the same number of hosts, addresses and ports"
            )
        self._hosts = [
            Address(*(items[n % len(items)] for items in (hosts, numbers, ports)))
            for n in range(count)
        ]
        if chosen.get("load_balance_hosts") == "random":
            random.shuffle(self._hosts)
        self._names_role = (
            chosen.get("target_session_attrs", "any") != "any" or "target_session_attrs" in given
        )
        self._parameters: Parameters = {
            **{name: value for name, value in _DEFAULTS.items() if name not in chosen},
            "fallback_application_name": f"qlog {socket.gethostname()[:48]}:{os.getpid()}",
            **{name: value for name, value in given.items() if name not in Address._fields},
            "autocommit": True,
            "prepare_threshold": None,
        }  # Older versions of PgBouncer do not support prepared statements.
        if "connect_timeout" in chosen:
            self._parameters["connect_timeout"] = chosen[
                "connect_timeout"
            ]  # Older drivers do not look at the environment.
        self._failed_at: dict[Address, float] = {}
        self._timed_out_at: dict[Address, float] = {}
        self._full_until = 0.0

        self.own = OwnConnections()
        self.lender: Lender | None = (
            None  # A Worker needs no more connections than it has handlers, so its links borrow theirs.
        )
        self.lines: set[Line] = set()
        self.orphans: set[Backend] = (
            set()
        )  # whose connections are gone, but which may still run a statement or hold locks
        self.losses = 0  # of connections. Those that were idle meanwhile are probably lost too.
        self.extension = Extension()
        self.jobs_prefix: str | None = None  # the schema of qlog_jobs, if that is installed
        self.has_per_partition = self.has_guard = False
        self.database = ""
        self.batch_max = BATCH_MAX

    @property
    def has_messages_table(self) -> bool:
        return (
            self.has_per_partition and not self.extension.is_router
        )  # Both came with version 1.1.

    def note_refusal(self, error: BaseException) -> None:
        if sqlstate(error) == "53300" or (
            _REFUSED in str(error) and not _NOT_FOR_ROOM.search(str(error))
        ):
            self._full_until = monotonic() + FULL_FOR

    def is_full(self) -> bool:
        return monotonic() < self._full_until

    def is_starved(self) -> bool:
        """Does the runner lack the connection that renews leases, because the server has no room for it?"""
        return not self.own.count and self.lender is None and self.is_full()

    def addresses(self) -> list[Address]:
        """Look the hosts up, and put those last that have failed last. Older drivers give up at the first one that is silent."""
        found = []
        for address in self._hosts:
            numbers = [address.hostaddr]
            if (
                address.host
                and not address.hostaddr
                and not os.path.isabs(address.host)
                and not address.host.startswith("@")
            ):
                with contextlib.suppress(OSError, UnicodeError):  # The driver will report it.
                    numbers = [
                        str(entry[4][0])
                        for entry in socket.getaddrinfo(address.host, None, type=socket.SOCK_STREAM)
                    ]
            found += [address._replace(hostaddr=number) for number in dict.fromkeys(numbers)]
        return sorted(found, key=lambda address: self._failed_at.get(address, 0))

    async def connect(
        self, addresses: list[Address], driver: Callable[[Parameters], Awaitable[T]]
    ) -> tuple[T, Address]:
        # With several addresses, a standby is passed over.
        role = (
            {"target_session_attrs": "read-write"}
            if len(addresses) > 1 and not self._names_role
            else {}
        )
        errors = []
        for address in addresses:
            try:
                return await driver(
                    {
                        **self._parameters,
                        **role,
                        **{name: value for name, value in address._asdict().items() if value},
                    }
                ), address
            except psycopg.OperationalError as error:
                errors.append(str(error).strip())
                self._failed_at[address] = monotonic()
                if isinstance(error, ConnectionTimeout):
                    self._timed_out_at[address] = monotonic()
        self.note_refusal(failure := psycopg.OperationalError("\n".join(errors)))
        raise failure

    def host_is_silent(self, line: Line, since: float) -> bool:
        """Has a connection to the host of this line timed out since then? An ORM's host is taken to be one of ours."""
        return any(
            at > since
            for address, at in list(self._timed_out_at.items())
            if line.address in (address, None)
        )
