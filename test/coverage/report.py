#!/usr/bin/env python3
"""Reads the profiles that run.sh has collected, and prints the share of each room's lines that ran.

It also writes the source with the count of each line to build/coverage/lines, and the tests of each file to build/coverage/tests.txt.
"""
import os
import re
import shutil
import subprocess
import tempfile
from collections import Counter, defaultdict
from pathlib import Path

RESULTS = Path("build/coverage")
MERGED = RESULTS / "all.profdata"
MEASURED = [f"-instr-profile={MERGED}", "qlog.so", "-object=src/bin/qlog_dump"]

# A file gets tests until they reach this share of the branches that all tests together reach in it.
SHARE = 0.95

# Each test costs a start, however little it does.
START_SECONDS = 1.0


def read_lines():
    """Return the file of each function, and for each room the number of its lines and of those that ran."""
    file_of, lines, ran = {}, Counter(), Counter()
    for record in subprocess.check_output(["llvm-cov-22", "export", "-format=lcov", *MEASURED], text=True).split("end_of_record")[:-1]:
        file = os.path.relpath(re.search(r"^SF:(.*)", record, re.MULTILINE)[1])
        if not file.startswith("src/"):
            continue
        file_of.update((name, file) for name in re.findall(r"^FN:\d+,(.*)", record, re.MULTILINE))
        counts = re.findall(r"^DA:\d+,(\d+)", record, re.MULTILINE)
        room = os.path.dirname(file).removeprefix("src/")
        lines[room] += len(counts)
        ran[room] += len(counts) - counts.count("0")
    return file_of, lines, ran


def write_counted_source():
    """llvm-cov writes each file below its absolute path, of which only the part behind src is kept."""
    shutil.rmtree(RESULTS / "lines", ignore_errors=True)
    with tempfile.TemporaryDirectory() as scratch:
        subprocess.run(["llvm-cov-22", "show", f"-output-dir={scratch}", *MEASURED], check=True)
        shutil.move(f"{scratch}/coverage{Path.cwd()}/src", RESULTS / "lines")


def read_branches(profiles, file_of):
    """Return for each file and test the branches that the test has reached, as a set of bits."""
    reached = defaultdict(lambda: defaultdict(int))
    bits = defaultdict(dict)
    for test, profile in profiles.items():
        for block in profile.read_text().strip().split("\n\n"):
            # A block has a function's name, its hash, the number of its counters, and their values.
            fields = [line for line in block.split("\n") if not line.startswith("#")]
            file = file_of.get(fields[0], "")
            if not file.endswith(".c"):
                continue
            for number, count in enumerate(fields[3:]):
                if count != "0":
                    reached[file][test] |= 1 << bits[file].setdefault((fields[0], number), len(bits[file]))
    return reached


def choose_tests(reached, seconds):
    """Choose a file's tests. The next one is always that which adds the most branches for its CPU time."""
    missing = 0
    for branches in reached.values():
        missing |= branches
    may_miss = (1 - SHARE) * missing.bit_count()

    chosen = []
    while missing.bit_count() > may_miss:
        best = max(reached, key=lambda test: (reached[test] & missing).bit_count() / (START_SECONDS + seconds[test]))
        chosen.append(best)
        missing &= ~reached[best]
    return sorted(chosen)


def main():
    # The mutants reach their branches through deliberate faults.
    paths = [path for path in sorted(RESULTS.glob("profiles/*/*.proftext")) if path.stem != "sim_mutants" and path.stat().st_size > 0]
    subprocess.run(["llvm-profdata-22", "merge", "-sparse", "-o", MERGED, *paths], check=True)
    write_counted_source()

    file_of, lines, ran = read_lines()
    print(f"{'room':20} {'lines':>7} {'not run':>8} {'run':>7}")
    for room, total, run in [*((room, lines[room], ran[room]) for room in sorted(lines)), ("all", lines.total(), ran.total())]:
        print(f"{room:20} {total:7} {total - run:8} {run / total:7.1%}")

    # The tests of pg_regress share a server, so their stage has one profile, "all". The layouts only repeat some of them.
    profiles = {f"{path.parent.name}/{'' if path.stem == 'all' else path.stem}": path
                for path in paths if path.parent.name not in ("shared", "hierarchical", "long")}
    seconds = {test: float(path.with_suffix(".cpu").read_text()) for test, path in profiles.items()}
    with open(RESULTS / "tests.txt", "w") as listing:
        print("# The tests of each source file, for make test-of. make coverage writes a new list to build/coverage.", file=listing)
        for file, reached in sorted(read_branches(profiles, file_of).items()):
            print(file, *choose_tests(reached, seconds), file=listing)
    print(f"The count of each line is in {RESULTS}/lines, and the tests of each file are in {RESULTS}/tests.txt.")


if __name__ == "__main__":
    main()
