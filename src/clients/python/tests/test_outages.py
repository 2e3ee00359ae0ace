"""Runners whose connections fall silent, or are slow, lost or unusual. These need no pooler."""

import asyncio
import contextlib
import os
import select
import socket
import subprocess
import sys
import threading

import flavors
import psycopg
from flavors import INSERT, RunnerTest
from qlog_pg import AsyncRunner, Runner
from support import PATIENCE, as_admin, sql, until

HOST, PORT = os.environ["PGHOST"], os.environ.get("PGPORT", "5432")


def is_pop(data):
    """A prepared pop is a message Bind whose first value is an array of names."""
    return b"queue_pop" in data or (data.startswith(b"B") and b'{"' in data)


class Relay:
    """Stands for a host that can fall silent: it then keeps its sockets, and passes nothing on."""

    def __init__(self, test):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.peers, self.held = {}, []
        self.popping = set()  # the server's sockets that owe the reply to a pop
        self.is_dead = self.is_closed = False
        self.drops = None  # The reply to a statement with this text is lost.
        self.loses_next_login = False  # All packets after its end are lost.
        self.lock, thread = threading.Lock(), threading.Thread(target=self.run)
        thread.start()
        test.addCleanup(lambda: (setattr(self, "is_closed", True), thread.join()))

    def silence(self, also_new_connections):
        """Wait until no pop is under way.

        A slow server could give it a later message, which would wait for the end of its lease.
        """

        def fall_silent():
            with self.lock:
                if self.popping & self.peers.keys():
                    return False
                self.held += self.peers
                self.peers, self.is_dead = {}, also_new_connections
                return True

        until(fall_silent)

    def lose_packets(self):
        """Not even the kernel answers on the present connections, so their keepalives fail."""
        self.silence(also_new_connections=False)
        for each in self.held:
            if each.family == socket.AF_INET:
                self.deafen(each)

    @staticmethod
    def deafen(near):
        ip_minttl = 21
        near.setsockopt(socket.IPPROTO_IP, ip_minttl, 255)

    def run(self):
        doomed = set()
        while not self.is_closed:
            readable = select.select([self.listener, *list(self.peers)], [], [], 0.05)[0]
            with self.lock:
                for ready in readable:
                    if ready is self.listener:
                        self.accept()
                    elif ready in self.peers:
                        with contextlib.suppress(OSError):
                            data = ready.recv(65536)
                            self.popping.discard(ready)
                            if is_pop(data):
                                self.popping.add(self.peers[ready])
                            if self.drops and self.drops in data:
                                self.drops = doomed.add(self.peers[ready])
                            if self.loses_next_login and b"server_version\0" in data:
                                self.loses_next_login = False
                                self.deafen(self.peers[ready])
                            if data and ready not in doomed:
                                self.peers[ready].sendall(data)
                                continue
                        other = self.peers.pop(ready)
                        self.peers.pop(other).close()
                        other.close()
        for each in self.listener, *self.held, *self.peers:
            each.close()

    def accept(self):
        near = self.listener.accept()[0]
        if self.is_dead:
            return self.held.append(near)
        far = socket.socket(socket.AF_UNIX)
        far.connect(f"{HOST}/.s.PGSQL.{PORT}")
        self.peers[near], self.peers[far] = far, near


class Outages(flavors.Threads, RunnerTest):
    def run_runner(self, runner):
        asyncio.run(runner.run()) if isinstance(runner, AsyncRunner) else runner.run()

    def test_silence(self):
        """Each class meets a dead host, and a host that only loses its connections.

        Both happen while it waits, and in a job. All run at once.
        """

        def work(db, message):
            return db.execute(
                f"SELECT pg_advisory_xact_lock({message.payload}); {INSERT % message.payload}; "
                "SELECT pg_advisory_xact_lock_shared(0)"
            )

        async def work_async(job):
            await work(await job.db(), job)

        makers = [
            lambda conninfo, queue: Runner(
                conninfo, {queue: lambda job: work(job.db, job)}, concurrency=1
            ),
            lambda conninfo, queue: AsyncRunner(conninfo, {queue: work_async}, concurrency=1),
        ]
        dead, lossy, cases = Relay(self), Relay(self), []
        failover = f"host=127.0.0.1,{HOST} port={dead.port},{PORT} connect_timeout=2"
        with contextlib.ExitStack() as stack, psycopg.connect(autocommit=True) as blocker:
            blocker.execute("SELECT pg_advisory_lock(0)")
            for make in makers:
                for conninfo in failover, f"host=127.0.0.1 port={lossy.port}":
                    for is_busy in False, True:
                        self.new_queue(retry_limit=0)
                        cases.append((self.queue, is_busy))
                        stack.enter_context(self.running(make(conninfo, self.queue)))
                        if is_busy:
                            self.push(len(cases))
            queues = [queue for queue, _ in cases]
            until(
                lambda: (
                    sql("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")
                    == [(4,)]
                    and sql(
                        "SELECT sum(waiting) FROM qlog_stat_queues WHERE queue = ANY (%s)", queues
                    )
                    == [(4,)]
                )
            )
            dead.silence(also_new_connections=True)
            lossy.silence(also_new_connections=False)
            blocker.execute("SELECT pg_advisory_unlock(0)")
            for number, (self.queue, is_busy) in enumerate(cases, 1):
                if not is_busy:
                    self.push(number)
            self.queue += "_late"
            sql("SELECT queue_create(%s)", self.queue)
            self.push(len(cases) + 1)
            stack.enter_context(self.running(makers[0](failover, self.queue)))
            until(lambda: len(self.done()) > len(cases))
        self.assertEqual(
            (
                self.done(),
                sql(
                    "SELECT sum(nacked + expired) FROM qlog_stat_queues WHERE queue = ANY (%s)",
                    queues,
                ),
            ),
            (list(range(1, len(cases) + 2)), [(0,)]),
        )
        self.assertIn("has been silent", self.logged())

    def test_keepalive_ends_a_connection(self):
        """The handler is busy elsewhere, so no statement is overdue."""

        async def work(job):
            db = await flavor.db(job)
            await self.do(db.execute(INSERT, [job.payload]))
            if not relay.held:
                relay.lose_packets()
                select.select([db], [], [], PATIENCE)
                if number == 1:  # With threads, let the runner notice the loss first.
                    job.cancelled.wait(2)
            await self.do(db.execute("SELECT"))

        for number, flavor in enumerate([flavors.Threads(), flavors.Tasks()], start=1):
            relay = Relay(self)
            self.new_queue(retry_limit=0)
            self.push(number)
            keepalives = "keepalives_idle=1 keepalives_interval=1 keepalives_count=1"
            conninfo = f"host=127.0.0.1 port={relay.port} {keepalives}"
            self.work_off(flavor.kind(conninfo, {self.queue: flavor.adapt(work)}, concurrency=1))
            self.assertEqual((self.done(), self.stat("acked, nacked")), ([number], (1, 0)))
        self.assertEqual(self.logged().count("will be delivered again"), 2)
        self.assertNotIn(
            "has been silent", self.logged(), "it is the kernel that ends the connections"
        )

    def wait_for_standby(self, lease):
        def handle(job):
            self.go.wait(PATIENCE)
            if job.payload == 2:
                job.db.execute(INSERT, [2])
            if job.payload == 3:
                last.wait(PATIENCE)

        def set_standby(name):
            sql(f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
            sql("SELECT pg_reload_conf()")

        def waiting():
            return sql(
                "SELECT pid, query_start, query FROM pg_stat_activity "
                "WHERE wait_event = 'SyncRep' AND backend_type = 'client backend'"
            )

        last = threading.Event()
        self.new_queue(retry_limit=-1, replication="wal", lease=f"{lease} s")
        with self.running(Runner("", {self.queue: handle})) as end:
            for number in 1, 2, 3:
                self.push(number)
                until(lambda: self.stat("leased") == (number,))
            try:
                set_standby("nobody")
                with psycopg.connect(
                    autocommit=True
                ) as fresh:  # The postmaster has passed the reload on before it lets this one in.
                    fresh.execute("CHECKPOINT")  # The checkpointer publishes the setting.
                self.go.set()
                until(lambda: len(waiting()) >= 2)
                first = waiting()
                sql("SELECT pg_sleep(%s)", lease + 1)
                later = waiting()
            finally:
                set_standby("")
                last.set()
            self.until_empty(end)
        self.assertEqual((set(first) - set(later), self.done()), (set(), [2]))
        self.assertNotIn("giving up", self.logged())
        return later

    def test_slow_commit_is_no_silence(self):
        """An ack and a handler's COMMIT wait for a synchronous standby.

        Nothing is sent again, and other leases are still renewed.
        """
        for lease in (
            4,
            12,
            30,
        ):  # A busy machine can hold up one renewal for longer than a short lease.
            self.go.clear()
            waiting = self.wait_for_standby(lease)
            if self.stat("expired") == (0,):
                break
        self.assertEqual((len(waiting), self.stat("acked, expired")), (2, (3, 0)), waiting)

    def test_lost_replies(self):
        calls, relay = [], Relay(self)

        def handle(job):
            calls.append(job.payload)
            if job.payload == 2:
                job.db.execute(INSERT, [2])

        with self.running(Runner(f"host=127.0.0.1 port={relay.port}", {self.queue: handle})) as end:
            for number, relay.drops in (1, b"queue_ack"), (2, b"COMMIT"), (3, None):
                self.push(number)
                self.until_empty(end)
        self.assertEqual((calls, self.done(), self.stat("acked, nacked")), ([1, 2, 3], [2], (3, 0)))

    def test_packets_are_lost_right_after_a_login(self):
        """Not even the kernel answers the question whether the server is the primary."""
        relay = Relay(self)

        def handle(job):
            relay.loses_next_login = job.attempt == 1 and not tries
            tries.append(job.attempt)
            job.db.execute(INSERT, [1])

        tries, conninfo = [], f"host=127.0.0.1 port={relay.port} target_session_attrs=read-write"
        self.push(1)
        self.work_off(Runner(conninfo, {self.queue: handle}))
        self.assertEqual((relay.loses_next_login, self.done(), set(tries)), (False, [1], {1}))

    def test_message_is_a_suspect_if_its_lookup_is_lost(self):
        relay = Relay(self)
        self.new_queue(retry_limit=9, retry_delay="0")
        self.push(1, 2)
        for _ in range(2):
            sql("SELECT qlog.queue_nack(min(lease_id)) FROM qlog.queue_pop(%s, 2)", self.queue)
        relay.drops = b"lease expired"
        handlers = {self.queue: lambda job: None}
        self.work_off(Runner(f"host=127.0.0.1 port={relay.port}", handlers))
        self.assertEqual((relay.drops, self.stat("acked")), (None, (2,)))
        self.assertEqual(self.logged().count("is a suspect"), 1)

    def test_signal_that_reaches_another_thread(self):
        for run in (
            'Runner("", {"idle": print})',
            'AsyncRunner("", {"idle": asyncio.sleep})',
        ):
            subprocess.run(
                [
                    sys.executable,
                    "-c",
                    f"""if True:
                import asyncio, signal, threading
                from qlog_pg import AsyncRunner, Runner
                runner = {run}
                runner.stop_on_signals()
                signal_self = lambda: signal.pthread_kill(threading.get_ident(), signal.SIGTERM)
                threading.Timer(0.2, signal_self).start()
                asyncio.run(runner.run()) if isinstance(runner, AsyncRunner) else runner.run()""",
                ],
                check=True,
                timeout=PATIENCE,
            )

    def test_date_style_and_encoding(self):
        def handle(message):
            seen.append((message.payload, message.pushed_at.year > 2000))
            raise ValueError("é€")

        conninfo = "client_encoding=LATIN1 options=-cDateStyle=German"
        seen = []
        self.new_queue(retry_limit=0)
        sql("SELECT queue_push(%s, to_json(n || '€')) FROM generate_series(1, 2) n", self.queue)
        self.work_off(Runner(conninfo, {self.queue: handle}))
        self.assertEqual(sorted(seen), [("1€", True), ("2€", True)])
        self.assertIn("é", self.dead(2)['"2€"'])

    def test_one_signal_stops_all_runners(self):
        self.push(1)
        subprocess.run(
            [
                sys.executable,
                "-c",
                f"""if True:
            import asyncio, os, signal, threading
            from qlog_pg import AsyncRunner, Runner
            async def idle(job): pass
            def hang(job):
                os.kill(os.getpid(), signal.SIGTERM)
                threading.Event().wait()
            runner = Runner("", {{"{self.queue}": hang}}, shutdown_timeout="100 ms")
            worker = AsyncRunner("", {{"idle": idle}})
            runner.stop_on_signals()
            worker.stop_on_signals()
            threading.Thread(target=runner.run).start()
            asyncio.run(worker.run())""",
            ],
            check=True,
            timeout=PATIENCE,
        )
        until(lambda: self.stat("ready, nacked") == (1, 0))


def tearDownModule():
    as_admin("ALTER ROLE app NOSUPERUSER")


def setUpModule():
    as_admin("ALTER ROLE app SUPERUSER")
    sql("SELECT queue_create('idle', if_not_exists => true)")
