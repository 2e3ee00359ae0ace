"""Finds the tests that were written for a source file, in the git history.

A commit ties the source files that it changes to the tests that it adds or changes. The fewer files and tests it has,
the closer is each tie. A file's tests are those whose ties add up to the most.
"""
import functools
import itertools
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

TESTS_FOR_EACH_FILE = 3

# A commit with more pairs of a file and a test renames or tidies, and says nothing about any one pair.
MOST_PAIRS = 50

SOURCE = re.compile(r"src/(?!.*/tests?/).*\.(c|sql|py|m?js|tsx?|sh)")
TEST = re.compile(r"test/(t/\w+/\w+\.pl|unit/test_\w+\.c|fuzz/fuzz_\w+\.c|isolation/specs/\w+\.spec)")


class Commit(NamedTuple):
    """What a commit has changed, under the names that these files have today."""

    sources: set[str]
    tests: set[str]
    new_tests: set[str]


def read_log() -> str:
    """Return the log with the changed files, or nothing if this tree has no whole history."""
    if Path(".git").exists():
        is_shallow = subprocess.check_output(["git", "rev-parse", "--is-shallow-repository"], text=True)
        if is_shallow.strip() == "false":
            options = ["--topo-order", "--no-merges", "--find-renames", "--name-status", "--format=%x00"]
            return subprocess.check_output(["git", "log", *options], text=True)
    print("Without the whole git history, the tests that were written for a file are not known.", file=sys.stderr)
    return ""


def read_commits() -> list[Commit]:
    """Return the commits, the oldest first."""
    commits = []
    renamed: dict[str, str] = {}
    for entry in read_log().split("\0"):
        commit = Commit(set(), set(), set())
        for line in entry.strip().splitlines():
            status, *names = line.split("\t")
            name = renamed.get(names[-1], names[-1])

            # The log goes backwards, so the commits that follow in it know the file by its old name.
            if status.startswith("R"):
                renamed[names[0]] = name
            if status == "R100":
                continue
            if SOURCE.fullmatch(name):
                commit.sources.add(name)
            elif TEST.fullmatch(name):
                commit.tests.add(name)
                if status == "A":
                    commit.new_tests.add(name)
        commits.append(commit)
    return commits[::-1]


@functools.cache
def read_ties() -> dict[str, dict[str, float]]:
    """Return for each source file how closely each test is tied to it."""
    ties: dict[str, dict[str, float]] = defaultdict(lambda: defaultdict(float))
    since_last_new_test: set[str] = set()
    for commit in read_commits():
        sources, tests = commit.sources, commit.tests

        # A test that is added without source was written for what has changed since the last test was added.
        if not sources:
            sources, tests = since_last_new_test, commit.new_tests
        since_last_new_test = set() if commit.new_tests else since_last_new_test | commit.sources

        pairs = len(sources) * len(tests)
        if 0 < pairs <= MOST_PAIRS:
            for source, test in itertools.product(sources, tests):
                ties[source][test] += 1 / pairs
    return ties


def tests_written_for(file: Path) -> list[Path]:
    """Return the files of the tests that are tied most closely to a source file, and still exist."""
    if not SOURCE.fullmatch(str(file)):
        return []
    ties = read_ties()[str(file)]
    closest_first = sorted(ties, key=lambda test: (-ties[test], test))
    return [Path(test) for test in closest_first if Path(test).exists()][:TESTS_FOR_EACH_FILE]
