"""The argument `queue` of a function, which is a name or a typed queue, and a payload's JSON."""

from __future__ import annotations

import dataclasses
import json
from typing import Any, Callable, Generic, TypeVar

from .settings import QueueOption, new_queue_options

T = TypeVar("T")

_STRICT_ENCODER = json.JSONEncoder(allow_nan=False)  # json.dumps would make one for each value.


class TypedQueue(Generic[T]):
    """What functions need of the class Queue, which cannot be imported by those that it calls."""

    name: str
    options: dict[str, QueueOption]


def strict_dumps(value: Any) -> str:
    """Like json.dumps, but refuse NaN and infinity, which are no JSON."""
    return _STRICT_ENCODER.encode(value)


def as_fields(payload: Any) -> Any:
    """Return a dataclass as a dict, and anything else as it is."""
    if dataclasses.is_dataclass(payload) and not isinstance(payload, type):
        return dataclasses.asdict(payload)
    return payload


def typed_dumps(payload: Any) -> str:
    """Return a payload as JSON. It may be a dataclass or a pydantic model."""
    for method in ("model_dump_json", "json"):  # pydantic 2 and 1
        if callable(getattr(payload, method, None)):
            return str(getattr(payload, method)(by_alias=True))  # The parser expects aliases.
    return strict_dumps(as_fields(payload))


def name_of(queue: str | TypedQueue[Any]) -> str:
    return queue.name if isinstance(queue, TypedQueue) else queue


def declared_options(queue: str | TypedQueue[Any]) -> str | None:
    """Return the JSON for queue_declare(), or None if a push needs no such call."""
    if isinstance(queue, TypedQueue) and queue.options:
        return new_queue_options(queue.options)
    return None


def name_and_dumps(
    queue: str | TypedQueue[Any], dumps: Callable[[Any], str]
) -> tuple[str, Callable[[Any], str]]:
    """A typed queue encodes its payloads itself, unless the caller has a `dumps` of its own."""
    if not isinstance(queue, TypedQueue):
        return queue, dumps
    return queue.name, typed_dumps if dumps in (strict_dumps, json.dumps) else dumps
