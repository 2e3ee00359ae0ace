"""Leads the private names that the tests of 1.3 and 1.4 use to today's code. See ../README.md.

Python loads this file at its start. It imports nothing of the package before a test does.
"""

import importlib
import importlib.machinery
import sys

# For each old module of qlog_pg: its old names, with today's module and name.
PLACES = {
    "crew": {"CONNECT_MIN": ("call.opening", "CONNECT_MIN")},
    "dispatch": {
        "HORIZON": ("rules.pop_size", "HORIZON"),
        "MEMORY": ("rules.pop_size", "MEMORY"),
        "PATIENCE": ("rules.backlog", "PATIENCE"),
    },
    "durations": {
        "_warn_once": ("time.durations", "_warn_of_missing_unit"),
        "as_seconds": ("time.durations", "as_seconds"),
    },
    "link": {"_SURVEY": ("db.own_statements", "SURVEY")},
    "run.failures": {"conflict_delay": ("call.failures", "conflict_delay")},
    "run.mode": {"Mode": ("call.mode", "Mode")},
    "run.opening": {"CONNECT_MIN": ("call.opening", "CONNECT_MIN")},
}


def forwarding(module, name):
    """Return a property that reads and writes a name of today's module."""

    def target():
        return importlib.import_module(f"qlog_pg.{module}")

    # At its end, unittest.mock deletes a patched name, and then sets the old value if it is gone.
    return property(
        lambda _: getattr(target(), name),
        lambda _, value: setattr(target(), name, value),
        lambda _: delattr(target(), name),
    )


def add_old_modules(package):
    for old_module, names in PLACES.items():
        properties = {old_name: forwarding(*place) for old_name, place in names.items()}
        stand_in = type(old_module, (type(sys),), properties)(f"qlog_pg.{old_module}")
        sys.modules[stand_in.__name__] = stand_in
        room, _, name = stand_in.__name__.rpartition(".")
        setattr(package if room == "qlog_pg" else importlib.import_module(room), name, stand_in)


class Loader(importlib.machinery.SourceFileLoader):
    def exec_module(self, module):
        super().exec_module(module)
        add_old_modules(module)


class Finder:
    @staticmethod
    def find_spec(name, path=None, target=None):
        spec = importlib.machinery.PathFinder.find_spec(name) if name == "qlog_pg" else None
        if spec is not None and spec.origin is not None:
            spec.loader = Loader(name, spec.origin)
        return spec


sys.meta_path.insert(0, Finder)
