"""What a case consists of."""

from dataclasses import dataclass, field
from typing import Callable


@dataclass(frozen=True)
class Case:
    name: str
    # It gets a Trial, creates the job, pushes messages, and returns when the figures are to be read.
    play: Callable
    # The measures that depend on timing in this case, each with its Tolerance.
    tolerances: dict = field(default_factory=dict)
    # "handler", the name of a program in workers/, or "own" if the case pops itself.
    consumer: str = "handler"
    # Further lines of postgresql.conf.
    settings: tuple = ()
