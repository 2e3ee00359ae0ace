"""Runs one case on the cluster that run.sh has started, and leaves what it measured in results.json."""
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import acks
import brokers
import bulk
import bystander
import calls
import ceilings
import celery_brokers
import cold
import console
import costs
import crowds
import dumps
import footprint
import gaps
import growth
import handlers
import history
import holds
import job_types
import keys
import light_load
import neighbours
import outcomes
import pages
import pgmq_long
import priorities
import producers
import retention
import scaling
import shapes
import start
import steady_shapes
import steps
import stream
import table
import tenants
import timelines
import waiting
import workers
from measure import REPS, RESULTS, SECS, WORK, install, psql
from systems import has_redis

DEFAULT = [costs.case_overhead, calls.case_calls, calls.case_single_pushes,
           handlers.case_worker_handlers, handlers.case_many_handlers, handlers.case_handler_troubles,
           workers.case_workers, workers.case_worker_keys, workers.case_python_workers, workers.case_python_rows,
           job_types.case_worker_types, stream.case_python_stream, stream.case_python_snapshot,
           acks.case_worker_acks, shapes.case_push, shapes.case_variants, shapes.case_pop, shapes.case_layouts, shapes.case_standby, shapes.case_pgmq,
           outcomes.case_worker_outcomes, outcomes.case_worker_flows, steps.case_worker_steps, timelines.case_picture, timelines.case_steady,
           steady_shapes.case_steady_keys, steady_shapes.case_steady_jobs,
           ceilings.case_ceilings, pgmq_long.case_pgmq_long, keys.case_keys, tenants.case_tenants, bulk.case_bulk,
           bystander.case_beside_fan_out, bystander.case_beside_herd, celery_brokers.case_celery, celery_brokers.case_celery_countdowns]
OPTIONAL = [scaling.case_report, costs.case_costs, holds.case_holds, neighbours.case_neighbours, table.case_scan, table.case_by_id, pages.case_pages,
            brokers.case_brokers, producers.case_producers, dumps.case_dumps,
            start.case_start_partitions, start.case_start_changed_keys, start.case_start_logs, crowds.case_crowds, workers.case_worker_memory,
            waiting.case_waiting, footprint.case_footprint, light_load.case_light_load, steady_shapes.case_million_keys, cold.case_cold_backlog,
            retention.case_retention, console.case_console, outcomes.case_job_status, outcomes.case_job_growth, outcomes.case_worker_expiry, gaps.case_gaps,
            calls.case_calls_per_job, growth.case_growth, history.case_history_costs, history.case_history_searches,
            priorities.case_worker_priorities]
CASES: dict[str, Callable[[], None]] = {case.__name__.removeprefix("case_"): case for case in DEFAULT + OPTIONAL}


def checked(names: list[str]) -> list[str]:
    for name in names:
        if name not in CASES:
            sys.exit(f"There is no case {name}. CASES=--list names them all.")
    return names or list(CASES)[:len(DEFAULT)]


def describe_setup() -> dict[str, str | int]:
    models = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    setup: dict[str, str | int] = {
        "qlog": psql("SELECT extversion FROM pg_extension WHERE extname = 'qlog'"), "postgres": psql("SHOW server_version").split()[0],
        "cores": len(os.sched_getaffinity(0)), "cpu": models[0] if models else os.uname().machine,
        "memory": os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 30,
        "file system": subprocess.check_output(["df", "--output=fstype", WORK], text=True).split()[-1], "secs": SECS, "reps": REPS}
    setup["commit"] = os.environ.get("COMMIT") or "unknown"
    if has_redis():
        setup["redis"] = re.findall(r"v=(\S+)", subprocess.check_output(["redis-server", "--version"], text=True))[0]
    return setup


def main(first: str, *rest: str) -> None:
    if first == "--names":
        print(*checked(list(rest)))
    elif first == "--list":
        for name, case in CASES.items():
            print(f"{name:17} {'' if case in DEFAULT else 'optional: '}{case.__doc__}")
    else:
        install()
        RESULTS["setup"] = describe_setup()
        CASES[first]()
        Path(WORK, "results.json").write_text(json.dumps(RESULTS, indent=1))


if __name__ == "__main__":
    main(*sys.argv[1:])
