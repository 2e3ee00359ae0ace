"""What all parts of one run share."""

from __future__ import annotations

import threading

from ..db.servers import Server
from ..rules.settings import Settings
from .mode import Mode
from .shared_backlog import SharedBacklog


class Context:
    def __init__(self, settings: Settings, mode: Mode) -> None:
        self.settings = settings
        self.mode = mode
        self.server = Server(settings.conninfo, settings.role)
        self.backlog = SharedBacklog(settings, mode)

        self.stopped = threading.Event()  # No new work is taken, but running calls may finish.
        self.over = threading.Event()  # All threads must end.
        self.wake_renewer = threading.Event()
