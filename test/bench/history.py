"""What the history of jobs costs, and how quickly it is searched."""
import re
import statistics
import time
from pathlib import Path

from costs import POP, PUSH, read_profile, restart_counting, session
from measure import WORK, array, doc, psql, script

# For each shape: the jobs of a round, the rounds, and the statement that pushes them.
SHAPES = {"single": (1, 500, PUSH),
          "batch of 100": (100, 60, f"SELECT count(*) FROM queue_push_batch('%s', {array(100)});\n"),
          "100 partitions": (100, 20, f"SELECT count(queue_push('%s', '{doc(1)}', 'customer-' || n)) FROM generate_series(1, 100) n;\n")}
WARM = 10
GROUPS, BATCH = 20, 10_000
WEEK = "SELECT sum(acked) FROM queue_history_totals(since => now() - interval '7 days')"


def stored_bytes() -> int:
    """Return the size of the history, once all its rows are filed."""
    while psql("SELECT buffered_bytes FROM qlog_stat_traces") != "0":
        time.sleep(0.1)
    return int(psql("SELECT bytes FROM qlog_stat_traces"))


def end_sweeper() -> int:
    """Restart the server once its sweeper has had time for its work, and return the instructions that it has spent on the history."""
    while not (sweeper := psql("SELECT pid FROM qlog_stat_workers WHERE role = 'sweeper'")):
        time.sleep(0.1)
    time.sleep(2)
    restart_counting()
    profile = Path(WORK, f"profile.{sweeper}")
    read_profile(str(profile))  # waits for the file's end

    # The whole process would include its start, whose cost depends on whether qlog_stat_history has samples yet.
    return sum(map(int, re.findall(r"^cfn=qlog_keeper_(?:step|stop)\ncalls=.*\n\d+ (\d+)", profile.read_text(), re.MULTILINE)))


def count_job(shape: str, history: str) -> tuple[float, float, float]:
    """Return the instructions of a job in its session and in the sweeper, and its bytes in the history."""
    jobs, rounds, push = SHAPES[shape]
    queue = f"{shape} {history}"
    path = script("job", push % queue + POP % (queue, jobs))
    psql(f"SELECT queue_create('{queue}'), queue_set('{queue}', 'history', '{history}')")
    before = stored_bytes()
    short, long = session(path, WARM)[0], session(path, WARM + rounds)[0]
    grown = stored_bytes() - before
    all_jobs = jobs * (rounds + 2 * WARM)

    # The next start closes the files, and counts their rows into the totals.
    return (long - short) / rounds / jobs, (end_sweeper() + end_sweeper()) / all_jobs, grown / all_jobs


def case_history_costs() -> None:
    """instructions and bytes of a job with and without its history (needs valgrind)"""
    restart_counting()
    print(f"{'shape':16} {'without':>9} {'session':>8} {'sweeper':>8} {'more':>6} {'bytes':>6}")
    for shape in SHAPES:
        off, on = count_job(shape, "off"), count_job(shape, "on")
        in_session, in_sweeper = on[0] - off[0], on[1] - off[1]
        print(f"{shape:16} {off[0]:9.0f} {in_session:8.0f} {in_sweeper:8.0f} {(in_session + in_sweeper) / off[0]:6.1%} {on[2]:6.1f}", flush=True)


def add_rows(jobs: int) -> str:
    """Let each group finish so many new jobs, and return the id of one."""
    first = psql(f"SELECT min(id::text) FROM queue_push_batch('searched', array_fill('1'::text, ARRAY[{jobs}])) AS id")
    for group in range(GROUPS):
        psql(f"SELECT count(*) FROM queue_pop('searched', {BATCH}, consumer_group => 'g{group}', auto_ack => true)")
    return first


def show_time(name: str, query: str) -> None:
    stored_bytes()
    times = [float(psql(f"EXPLAIN ANALYZE {query}").split()[-2]) for _ in range(7)]
    print(f"{name:36} {statistics.median(times):8.1f} ms", flush=True)


def case_history_searches() -> None:
    """searches and totals among 40 million rows of the history"""
    psql(f"SELECT queue_create('searched'); SELECT queue_subscribe('searched', 'g' || n) FROM generate_series(0, {GROUPS - 1}) AS n;"
         "SELECT queue_unsubscribe('searched', '')")
    add_rows(BATCH // 5)
    show_time("a week's totals of 40,000 rows", WEEK)
    ids = [add_rows(BATCH) for _ in range(200)]
    show_time("a week's totals of 40 million rows", WEEK)
    show_time("one job by its id", f"SELECT * FROM queue_history('searched', '{ids[100]}')")
    show_time("the newest 50 rows", "SELECT * FROM queue_history('searched', batch => 50)")
    show_time("the gaps of a dedup id", "SELECT * FROM queue_history_gaps('searched', dedup_id => 'none')")
    show_time("all gaps", "SELECT * FROM queue_history_gaps()")
