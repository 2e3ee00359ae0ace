#!/usr/bin/env python3
"""Prints the tests of the given files, or else of the uncommitted changes, as words for test/run. Called by "make test-of".

The tests of a C file come from tests.txt, which "make coverage" has measured. Those of other files follow from their names.
A source file also gets the tests that were written for it (written_for.py).
"""
import os
import re
import subprocess
import sys
from pathlib import Path

from written_for import tests_written_for

# The first pattern that matches the beginning of a file's name gives its tests.
BY_NAME = {
    r"test/(?:t|full)/\w+/(\w+)\.pl": r"tap/\1",
    r"test/long/(\w+)\.pl": r"long/\1",
    r"test/(unit|fuzz)/((test|fuzz)_\w+)\.c": r"\1/\2",
    r"test/(unit|fuzz|sim|spin)/.*\.(c|h|pml)$": r"\1/",
    r"test/isolation/specs/(\w+)": r"isolation/\1",
    r"test/isolation/": "isolation/",
    r"test/lint/": "lint/",
    r"(sql|expected)/(\w+?)(_\d)?\.(sql|out)": r"regress/\2",
    r"sql/": "regress/ tap/440 lint/rules lint/released",
    r"src/jobs/.*\.sql": "regress/job_ tap/540 tap/641 tap/650",
    r"src/pgmq/.*\.sql": "tap/305 tap/315 tap/415",
    r"src/clients/python/.*\.py": "tap/324 tap/520 tap/542",
    r"src/clients/node/.*\.(m?js|ts)$": "tap/326 tap/530 tap/542",
    r"src/console/.*\.(m?js|tsx?|css)$": "tap/420 tap/421 tap/422",
}


def read_measured():
    rows = [line.split() for line in Path("test/coverage/tests.txt").read_text().splitlines() if not line.startswith("#")]
    return {Path(row[0]): set(row[1:]) for row in rows}


def tests_of_c(file):
    measured = read_measured()
    tests = measured.get(file.with_suffix(".c"))

    # A file that is new, or a header without a C file, gets the tests of its whole room.
    if tests is None:
        tests = {test for other, theirs in measured.items() if other.parent == file.parent for test in theirs}

    tests.add("lint/rules")

    # The expected outputs quote results and errors, so they may change although a cheaper test reaches the same branches.
    if file.is_relative_to("src/pg"):
        tests.add("regress/")
    if Path(f"test/unit/test_{file.stem}.c").exists() and not file.is_relative_to("src/pg"):
        tests.add(f"unit/test_{file.stem}")
    return tests


def tests_of(file):
    if file.is_relative_to("src") and file.suffix in (".c", ".h"):
        return tests_of_c(file)
    for pattern, words in BY_NAME.items():
        if match := re.match(pattern, str(file)):
            return set(match.expand(words).split())

    # Pages, Perl modules and the programs in test/clients are named by the TAP tests that use them.
    name = file.stem if file.suffix == ".pm" else file.name
    if name == "README.md":
        name = str(file)
    candidates = [*Path("test/t").glob("*/*.pl"), *Path("test/full").glob("*/*.pl")]
    tests = {f"tap/{test.stem}" for test in candidates if re.search(rf"\b{re.escape(name)}\b", test.read_text())}
    if file.suffix == ".md":
        tests |= {"lint/links", "lint/paths"}
    return tests


def uncommitted_files():
    changed = subprocess.check_output(["git", "diff", "--name-only", "--diff-filter=d", "HEAD"], text=True)
    new = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], text=True)
    return (changed + new).splitlines()


def main(arguments):
    top = Path(__file__).resolve().parents[2]
    names = [os.path.relpath(os.path.realpath(argument), top) for argument in arguments]
    os.chdir(top)
    names = names or uncommitted_files()
    if not names:
        sys.exit("Nothing is uncommitted. Name the files, as in: make test-of FILES=src/pg/sql/pop.c")

    tests = set()
    for file in map(Path, names):
        if not file.is_file():
            sys.exit(f"There is no file {file}.")
        found = tests_of(file)
        for test in tests_written_for(file.with_suffix(".c") if file.suffix == ".h" else file):
            found |= tests_of(test)
        if not found:
            print(f"No test is known for {file}.", file=sys.stderr)
        tests |= found
    if not tests:
        sys.exit("Run make test instead.")
    print(*sorted(tests))


if __name__ == "__main__":
    main(sys.argv[1:])
