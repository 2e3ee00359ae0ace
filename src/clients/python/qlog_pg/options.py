"""What an application tells a runner, checked and completed."""

from __future__ import annotations

import dataclasses
import difflib
import inspect
from dataclasses import dataclass
from typing import Any, Callable, ClassVar, Mapping, NoReturn, Sequence

from .durations import as_seconds
from .message import Duration

BATCH_MAX = 10000  # of queue_pop
_SYNONYMS = {
    "consumer_group": "group",
    "consumerGroup": "group",
    "time_limit": "timeout",
    "workers": "concurrency",
    "threads": "concurrency",
    "visibility_timeout": "lease",
    "tz": "time_zone",
}


def refuse_unknown(function: Callable[..., object], unknown: Mapping[str, object]) -> None:
    """Raise an error that names the right option. To go on without it could mean to consume another group's messages."""
    for name in unknown:
        known = [
            each.name
            for each in inspect.signature(function).parameters.values()
            if each.kind == each.KEYWORD_ONLY
        ]
        alike = difflib.get_close_matches(_SYNONYMS.get(name, name), known, 1)
        raise TypeError(
            f"unknown option {name!r}; "
            + (f"did you mean {alike[0]!r}?" if alike else f"the options are {', '.join(known)}")
        )


def check_count(name: str, count: object, most: float = float("inf")) -> None:
    if not isinstance(count, int) or not 1 <= count <= most:
        raise ValueError(
            f"{name} must be a whole number from 1 {'on' if most == float('inf') else f'to {most}'}, not {count!r}"
        )


def time_limit(timeout: Duration | None) -> float:
    if (seconds := as_seconds("timeout", timeout)) == 0:
        raise ValueError("timeout must be more than 0, or None for no limit")
    return seconds


def _keep(outcomes: bool | Duration | None) -> str | None:
    if outcomes is None or isinstance(outcomes, bool):
        return "1 day" if outcomes else None
    if not 1 <= (seconds := as_seconds("outcomes", outcomes)) <= 36500 * 86400:
        raise ValueError(
            f"outcomes must be True, or a duration of 1 second to 36,500 days, not {outcomes!r}"
        )
    return f"{seconds:f} s"


def _parser(payload: Callable[..., object]) -> Callable[[Any], object]:
    for method in "model_validate", "parse_obj":  # pydantic 2 and 1
        if hasattr(payload, method):
            validate: Callable[[Any], object] = getattr(payload, method)
            return validate
    if isinstance(payload, type) and dataclasses.is_dataclass(payload):
        # Other keys are left out, so that a newer producer can add some.
        names = {field.name for field in dataclasses.fields(payload) if field.init}
        return lambda value: payload(
            **{key: item for key, item in {**value}.items() if key in names}
        )
    if not callable(payload):
        raise TypeError(
            f"payload must be a dataclass, a pydantic model or a function, not {payload!r}"
        )
    return payload


class Orm:
    """What a runner needs of Django and SQLAlchemy."""

    is_async = False
    is_eager: ClassVar[bool] = (
        False  # The transaction must begin before the handler, which will not ask for it.
    )
    transaction: Callable[..., Any]  # makes the Transaction of a task

    def leave_thread(self) -> None:
        """Close the connections that belong to the thread of a slot."""

    async def close_idle(self) -> None:
        """Close the idle connections of a pool."""


class Handler:
    """A function for the jobs of one queue, with its options."""

    def __init__(
        self,
        function: Callable[[Any], object],
        *,
        batch: int | None = None,
        timeout: Duration | None = None,
        payload: Callable[..., object] | None = None,
        orm: Orm | None = None,
        concurrency: int | None = None,
        outcomes: bool | Duration = False,
        **unknown: NoReturn,
    ) -> None:
        """batch:   the function takes a Batch of up to so many jobs, instead of one Job.
        timeout: the time limit of one call, in place of the runner's.
        payload: a dataclass, a pydantic model or a function that makes job.payload. If it raises, the message is rejected.
        orm:     Django() or SQLAlchemy(engine), in place of the runner's. The ORM's changes commit with the ack.
        concurrency: the most calls at once, out of the runner's concurrency.
        outcomes: store what the function returns, for so long, or for a day if True. This needs the extension qlog_jobs.
        """
        refuse_unknown(Handler, unknown)
        if batch is not None:
            check_count("batch", batch, BATCH_MAX)
        if concurrency is not None:
            check_count("concurrency", concurrency)
        self.concurrency = concurrency
        self.outcomes = _keep(outcomes)
        self.function = function
        self.batch = batch
        self.timeout = None if timeout is None else time_limit(timeout)
        self.parse = None if payload is None else _parser(payload)
        self.orm = orm


@dataclass(frozen=True)
class Settings:
    """The options of a runner. Those with defaults are changed only by Worker and AsyncWorker."""

    conninfo: str
    queues: Sequence[str]
    handlers: Mapping[str, Handler]
    concurrency: int
    pool_size: int
    group: str | None
    lease: str | None
    fair: bool
    timeout: float
    shutdown_timeout: float
    retry_delay: str
    around: Callable[[Any], Any] | None
    orm: Orm | None
    wait: str | None = "2 s"
    pop_max: int = BATCH_MAX
    ahead_max: int = 1000
    atomic: bool = True
    renew: bool = True
    # A Worker tries the ack before the handler, keeps the settings of its sessions, has no connections of its own,
    # gives only the error's text as a reason, and ends at an exception that is no Exception.
    is_worker: bool = False

    def orm_of(self, queue: str) -> Orm | None:
        return self.handlers[queue].orm or self.orm

    def timeout_of(self, queue: str) -> float:
        return self.handlers[queue].timeout or self.timeout
