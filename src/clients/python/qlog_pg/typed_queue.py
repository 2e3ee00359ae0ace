"""A queue that is defined once, with its options and the type of its payloads."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Awaitable, Callable, Iterable, overload
from uuid import UUID

from .producer import push, push_async, push_batch, push_batch_async
from .rules.queues import T, TypedQueue
from .rules.settings import QueueHandler, QueueOption, encode_queue_options
from .schedule import Schedule

if TYPE_CHECKING:
    from .job import AsyncBatch, AsyncJob, Batch, Job


class Queue(TypedQueue[T]):
    """With Queue[Order], a type checker accepts only an Order in pushes, schedules and handlers.

    The further options of each method are those of the function or class of the same name.
    """

    def __init__(
        self, name: str, *, payload: Callable[..., T] | None = None, **options: QueueOption
    ) -> None:
        """Describe the queue. This does not connect.

        payload: makes job.payload, as in Handler. Without it, nothing is checked at run time.
        options: those with which a runner or a push creates the queue, if it is missing.
        """
        encode_queue_options(options)  # This refuses a value of the wrong type.
        self.name = name
        self.options = options
        self._parser = payload

    def __repr__(self) -> str:
        return f"<Queue {self.name!r}>"

    def push(self, db: Any, payload: T, **options: Any) -> UUID:
        return push(db, self, payload, **options)

    async def push_async(self, db: Any, payload: T, **options: Any) -> UUID:
        return await push_async(db, self, payload, **options)

    def push_batch(self, db: Any, payloads: Iterable[T], **options: Any) -> list[UUID]:
        return push_batch(db, self, payloads, **options)

    async def push_batch_async(self, db: Any, payloads: Iterable[T], **options: Any) -> list[UUID]:
        return await push_batch_async(db, self, payloads, **options)

    def schedule(self, name: str, cron: str, payload: T, **options: Any) -> Schedule:
        """Return a schedule for a runner's option `schedules`."""
        return Schedule(name, cron, queue=self, payload=payload, **options)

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
