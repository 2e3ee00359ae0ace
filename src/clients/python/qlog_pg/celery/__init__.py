"""qlog as Celery's broker: broker_transport = "qlog_pg.celery:Transport"."""

from .transaction import send_through
from .transport import Transport

__all__ = ["Transport", "send_through"]
