"""Where pushes and runs meet the application's monitoring. Only telemetry.py imports any."""

from __future__ import annotations

import contextlib
import json
import sys
from typing import TYPE_CHECKING, ContextManager, Sequence
from uuid import UUID

if TYPE_CHECKING:
    from .call import Call, Processing


class Sending:
    """Encloses one push. This class is for a push that nobody watches."""

    # What the push adds to the headers of its messages, as a JSON object.
    trace_headers: str | None = None
    count = 1  # of its messages

    def __enter__(self) -> Sending:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        pass

    def note_ids(self, ids: Sequence[UUID]) -> None:
        pass


class Watcher:
    """Traces pushes and calls. This class does nothing, and telemetry.py has the real one."""

    def trace_headers(self) -> str | None:
        """Return the current context as a JSON object of headers, or None if it is empty."""

    def traceparent(self) -> str | None:
        """Return the current span in the form of the W3C, or None if there is none."""

    def send(self, queue: str, partition: str | None = None) -> Sending:
        return Sending()

    def process(self, call: Call, group: str | None) -> Processing | None:
        """Begin to follow a call, in its slot. This raises no error."""


NOBODY = Watcher()
watcher = NOBODY  # telemetry.instrument() sets it.


def has_sentry() -> bool:
    """Without Sentry, the slots spare each job the cost of entering an empty scope."""
    return "sentry_sdk" in sys.modules


def own_sentry_scope() -> ContextManager[object]:
    """If the application uses Sentry, keep a job's user and tags off other jobs' events."""
    make_scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", contextlib.nullcontext)
    return make_scope()


def with_trace(headers: str | None, trace: str | None) -> str | None:
    """Add the headers of a trace to those of the application. All three are JSON.

    The application's text is kept as it is. It gets no addition unless it is an object, and has no
    trace of its own.
    """
    if trace is None or headers is None:
        return trace or headers
    try:
        given = json.loads(headers)
    except ValueError:
        return headers  # The server will say what is wrong with it.
    if given is None or given == {}:
        return trace
    if not isinstance(given, dict) or "traceparent" in given:
        return headers
    added = {name: value for name, value in json.loads(trace).items() if name not in given}
    if not added:
        return headers
    return f"{headers.rstrip().removesuffix('}')}, {json.dumps(added).removeprefix('{')}"
