"""Takes part in the rounds of full/releases/rolling_deployment.pl, through files in $ROUNDS."""

import itertools
import os
import time
from pathlib import Path

FOLDER = Path(os.environ["ROUNDS"])


def until(condition):
    while not condition():
        time.sleep(0.05)


def is_announced(word):
    return (FOLDER / word).exists()


def take_part(name, begin, finish):
    """Returns when the test announces the end."""
    for number in itertools.count(1):
        for half, work in (f"begin {number}", begin), (f"finish {number}", finish):
            until(lambda: is_announced(half) or is_announced("end"))
            if not is_announced(half):
                return
            work(number)
            (FOLDER / f"{name} {half}").touch()
