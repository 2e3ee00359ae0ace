"""Very many queues, and a state memory that is full of delayed messages, at two sizes beside tables."""
import os
from pathlib import Path

from keys import HEAD, STEP, show, start_after_kill, timed
from measure import LARGEST, psql, restart


def many_queues(queues: int) -> None:
    """PostgreSQL syncs each file at a start after a crash, unless recovery_init_sync_method is syncfs."""
    def files() -> int:
        return sum(1 for _ in Path(os.environ["PGDATA"]).rglob("*"))

    def for_each(statement: str) -> None:
        psql(f"SET synchronous_commit = off; SELECT format('{statement}', i) FROM generate_series(1, {queues}) i \\gexec\nSELECT qlog_checkpoint(); CHECKPOINT")

    def measure(create: str, first: str, drop: str) -> tuple[int, float, str]:
        before = files()
        for_each(create)
        figures = files() - before, start_after_kill(first, "1"), psql("SELECT status FROM qlog_check_setup() WHERE name = 'start_sync'")
        for_each(drop)
        return figures

    tables = measure("CREATE TABLE t%s (id bigint PRIMARY KEY, payload json)", "SELECT 1 + count(*) FROM t1", "DROP TABLE t%s")
    ours = measure("SELECT queue_push(''q%s'', ''1'')", "SELECT count(*) FROM queue_pop('q1')", "SELECT queue_drop(''q%s'')")
    show(queues, "files for so many queues or tables", ours[0], tables[0])
    show(queues, "  start after kill -9, s on the clock", ours[1], tables[1])
    print("qlog_check_setup() on their sync:", ours[2])


def delayed(memory_kb: int) -> None:
    """Fill three queues with delayed messages until each refuses more, and create a fourth."""
    psql(f"ALTER SYSTEM SET qlog.state_memory = {memory_kb}")
    restart("stop")
    for queue in "abc":
        push = f"queue_push_batch('{queue}', array_fill('1'::text, ARRAY[{STEP}]), delay => '1 day')"
        psql(f"\\set ON_ERROR_STOP off\nDO $$ BEGIN LOOP PERFORM {push}; COMMIT; END LOOP; END $$;")
    count = int(psql("SELECT sum(delayed) FROM qlog_stat_queues"))
    show(count, "queue_create beside so many delayed, CPU s", timed("SELECT queue_create('d')", "t"), timed("CREATE TABLE d (); DROP TABLE d", ""))
    psql("SELECT queue_drop(queue) FROM qlog_queues")


def case_crowds() -> None:
    """the files and the start of a thousand queues, and queue_create with a memory full of delayed messages"""
    print(HEAD)
    psql("ALTER SYSTEM SET qlog.preallocate = 0")
    restart("stop")
    for queues in (LARGEST // 10000, LARGEST // 1000):
        many_queues(queues)
    for size_kb in (LARGEST // 160, LARGEST // 16):
        delayed(max(4096, size_kb))
