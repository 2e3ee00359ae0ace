"""What all parts of one run share: its options, its servers, its backlog, and how far it is.

Words used here:
- run: all that happens between run() or drain() and its return.
- mode: the object that holds what differs between Runner and the older class Worker.
- backlog: the popped messages that this runner holds, in lanes.
"""

from __future__ import annotations

import threading

from ..db.servers import Servers
from ..rules.settings import Settings
from .mode import Mode
from .shared_backlog import SharedBacklog


class RunState:
    def __init__(self, settings: Settings, mode: Mode) -> None:
        self.settings = settings
        self.mode = mode
        self.servers = Servers(settings.conninfo, settings.role)
        self.backlog = SharedBacklog(settings, mode)

        self.stopped = threading.Event()  # No new work is taken, but running calls may finish.
        self.over = threading.Event()  # All threads must end.
        self.wake_renewer = threading.Event()
