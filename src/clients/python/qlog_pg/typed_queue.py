"""A queue that is defined once, with its options and the type of its payloads."""

from __future__ import annotations

import dataclasses
import json
from typing import TYPE_CHECKING, Any, Awaitable, Callable, Generic, Iterable, TypeVar, overload
from uuid import UUID

from .producer import push, push_async, push_batch, push_batch_async, strict_dumps
from .rules.settings import QueueHandler, QueueOption, encode_queue_options
from .schedule import Schedule

if TYPE_CHECKING:
    from .job import AsyncBatch, AsyncJob, Batch, Job

T = TypeVar("T")


def _dumps(payload: Any) -> str:
    """Return a payload as JSON. It may be a dataclass or a pydantic model."""
    for method in ("model_dump_json", "json"):  # pydantic 2 and 1
        if callable(getattr(payload, method, None)):
            return str(getattr(payload, method)(by_alias=True))  # The parser expects aliases.
    if dataclasses.is_dataclass(payload) and not isinstance(payload, type):
        return strict_dumps(dataclasses.asdict(payload))
    return strict_dumps(payload)


class Queue(Generic[T]):
    """With Queue[Order], a type checker accepts only an Order in pushes, schedules and handlers.

    The further options of each method are those of the function or class of the same name.
    """

    def __init__(
        self, name: str, *, payload: Callable[..., T] | None = None, **options: QueueOption
    ) -> None:
        """Describe the queue. This does not connect.

        payload: makes job.payload, as in Handler. Without it, nothing is checked at run time.
        options: those with which a runner creates the queue, if it is missing.
        """
        encode_queue_options(options)  # This refuses a value of the wrong type.
        self.name = name
        self.options = options
        self._parser = payload

    def __repr__(self) -> str:
        return f"<Queue {self.name!r}>"

    def push(self, db: Any, payload: T, **options: Any) -> UUID:
        options.setdefault("dumps", _dumps)
        return push(db, self.name, payload, **options)

    async def push_async(self, db: Any, payload: T, **options: Any) -> UUID:
        options.setdefault("dumps", _dumps)
        return await push_async(db, self.name, payload, **options)

    def push_batch(self, db: Any, payloads: Iterable[T], **options: Any) -> list[UUID]:
        options.setdefault("dumps", _dumps)
        return push_batch(db, self.name, payloads, **options)

    async def push_batch_async(self, db: Any, payloads: Iterable[T], **options: Any) -> list[UUID]:
        options.setdefault("dumps", _dumps)
        return await push_batch_async(db, self.name, payloads, **options)

    def schedule(self, name: str, cron: str, payload: T, **options: Any) -> Schedule:
        """Return a schedule for a runner's option `schedules`."""
        return Schedule(name, cron, queue=self.name, payload=json.loads(_dumps(payload)), **options)

    @overload
    def handler(
        self,
        function: Callable[[Job[T]], object] | Callable[[AsyncJob[T]], Awaitable[object]],
        *,
        batch: None = None,
        **options: Any,
    ) -> QueueHandler: ...

    @overload
    def handler(
        self,
        function: Callable[[Batch[T]], object] | Callable[[AsyncBatch[T]], Awaitable[object]],
        *,
        batch: int,
        **options: Any,
    ) -> QueueHandler: ...

    def handler(self, function: Callable[[Any], object], **options: Any) -> QueueHandler:
        """Return a handler for a runner's list. That runner creates the queue if it is missing."""
        options.setdefault("create", self.options)
        return QueueHandler(self.name, function, payload=self._parser, **options)
