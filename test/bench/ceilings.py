"""The most that any number of cores could reach: the rate at which exclusive holds of the state lock would follow each other without a gap."""
from collections import Counter

from holds import METER
from measure import REPS, RESULTS, SECS, array, doc, pgbench, psql, script
from systems import QLOG

PUSH = f"SELECT queue_push('q0', '{doc(0)}'%s);\n"
WITH_ROW = "BEGIN;\nINSERT INTO done VALUES (1);\n%sCOMMIT;\n"
TAKE, ACK = QLOG.pop(1).splitlines(keepends=True)

# A lone client keeps its caches warm, and many clients share the work of the background.
CLIENTS = (1, 16)

# The script of each shape, its messages, and the keys of its backlog.
SHAPES = {"push": (PUSH % "", 1, 0),
          "push with a row": (WITH_ROW % (PUSH % ""), 1, 0),
          "push with a new key each time": ("\\set n random(1, 1000000000)\n" + PUSH % ", 'k' || :n", 1, 0),
          "push of 100": (QLOG.push_batch(array(100)), 100, 0),
          "pop 1 and ack": (TAKE + ACK, 1, 0),
          "pop 1, and ack with a row": (TAKE + WITH_ROW % ACK, 1, 0),
          "pop 100 and ack": (QLOG.pop(100), 100, 0),
          "the same over 1,000 keys": (QLOG.pop(100), 100, 1000)}


def held(text: str, messages: int, keys: int, clients: int) -> Counter[str]:
    """Return the microseconds for which each function holds the lock, for one run of the script. The background workers count too."""
    runs = SECS * (640 if messages == 1 else 160)

    # A pop at the end of the backlog would not be full.
    with QLOG.fresh(round(1.5 * runs * messages) + 1000 if "queue_pop" in text else 0, keys=keys):
        before = QLOG.backlog()
        psql(METER + "SELECT FROM pg_temp.holds()")
        pgbench(script("ceiling", text), clients, runs // clients)
        rows = psql(METER + "SELECT caller, exclusive_ns FROM pg_temp.holds()")
        done = abs(QLOG.backlog() - before) / messages
    return Counter({caller: int(ns) / 1000 / done for caller, ns in (row.split("|") for row in rows.splitlines())})


def case_ceilings() -> None:
    """how long each main shape holds the state lock, and the rate that this allows"""
    psql("CREATE TABLE done (n int)")
    RESULTS["ceilings"] = {}
    for name, (text, messages, keys) in SHAPES.items():
        medians = [sorted((held(text, messages, keys, clients) for _ in range(REPS)), key=Counter.total)[REPS // 2] for clients in CLIENTS]
        shortest = min(medians, key=Counter.total)
        figures = RESULTS["ceilings"][name] = [*map(Counter.total, medians), messages * 1e6 / shortest.total()]
        print("{}: {:.1f} us alone, {:.1f} us among many, so at most {:,.0f} messages a second".format(name, *figures),
              *(f"  {us:8.2f}  {caller}" for caller, us in shortest.most_common(5)), sep="\n", flush=True)
