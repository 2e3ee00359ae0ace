"""The runner's clock. It goes on while an application's test has frozen the time."""

from __future__ import annotations

import asyncio
import inspect
import time
from functools import partial
from typing import Callable

# freezegun replaces time.monotonic under any name in any module, but not these two callables.
monotonic: Callable[[], float]
if hasattr(time, "CLOCK_MONOTONIC"):
    monotonic = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    monotonic = partial(time.monotonic)


async def sleep(seconds: float) -> None:
    """Like asyncio.sleep(), which would never end if time.monotonic() is replaced and frozen."""
    if inspect.isbuiltin(time.monotonic):
        await asyncio.sleep(seconds)
    else:
        await asyncio.to_thread(time.sleep, seconds)
