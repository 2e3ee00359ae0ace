"""Runners with hundreds of queues. The server needs pg_stat_statements, and the database "postgres" its extension."""

import json
import os
import subprocess
import time

from driver import PATIENCE, PROGRAM, Case


class TypesCase(Case):
    def new_types(self, count, limited_every=10):
        """Create so many queues, and return their handlers. Some of the names need quotes in an array."""
        names = [f'{self.role[:9]} "qlog.{n}\\\', {{%s}}' if n % 50 == 7 else f"{self.role[:9]}.{n}" for n in range(count)]
        self.sql(f"SET ROLE {self.role}")
        for first in range(0, count, 100):
            self.sql("SELECT queue_create(name) FROM unnest(%s::text[]) AS name", names[first:first + 100])
        self.sql("RESET ROLE")
        return {name: {"concurrency": 1} if n % limited_every == 5 else {} for n, name in enumerate(names)}

    def error_of(self, queues):
        config = json.dumps({"options": {}, "queues": queues, "drain": False})
        ended = subprocess.run([*PROGRAM, config], env={**os.environ, "PGUSER": self.role}, capture_output=True, text=True,
                               timeout=PATIENCE, check=False)
        self.assertEqual(ended.returncode, 1)
        return ended.stderr


class ManyTypes(TypesCase):
    def pops_and_waits(self):
        return self.sql("""SELECT coalesce(sum(calls), 0) FROM public.pg_stat_statements
                           WHERE userid = %s::regrole AND query ~ 'queue_(pop|next|wait)'""", self.role)[0][0]

    def await_sleep(self):
        self.until(lambda: self.sql("SELECT 1 FROM pg_stat_activity WHERE usename = %s AND state = 'active' AND query ~ 'queue_wait'", self.role))

    def test_thousand_types_and_no_more(self):
        queues = self.new_types(1000)
        names = list(queues)
        with self.agent(queues):
            for n in 999, 0, 64, 507, 995:
                self.await_sleep()
                self.push([n], "insert", queue=names[n])
                self.until(lambda n=n: n in self.done())
        self.assertIn("the runner has 1001 queues, but a runner serves at most 1,000", self.error_of({**queues, self.queue: {}}))

    def test_limited_handlers_do_not_multiply_the_pops(self):
        queues = self.new_types(60)
        with self.agent(queues):
            self.await_sleep()
            began, before = time.monotonic(), self.pops_and_waits()
            for n in range(10):
                self.push([n], queue=list(queues)[6 * n])
                self.until(lambda n=n: n in self.seen("call"))
                self.await_sleep()

            # A job takes a wait, a pop, and three empty pops, and its slot may cause one more round. Without a job, the runner
            # pops and waits once in two seconds. With a pop for each handler, a job would take 20 statements.
            self.assertLessEqual(self.pops_and_waits() - before, 9 * 10 + 2 * (time.monotonic() - began))

    def test_order_of_handlers_is_the_priority_without_fair(self):
        queues = self.new_types(80)
        for n in 79, 75, 44, 45, 46, 5, 0:
            self.push(range(10 * n, 10 * n + 3), ["sleep", 0.06], queue=list(queues)[n])  # Slow jobs are not popped ahead.
        with self.agent(queues, concurrency=1, fair=False):
            self.until(lambda: len(self.seen("call")) == 21)

        # While a limited handler's job runs, later queues may get the pop that follows it.
        plain = [n for n in self.seen("call") if n // 10 % 10 != 5]
        self.assertEqual((plain, self.seen("call")[:4]), (sorted(plain), [0, 1, 2, 50]))

    def test_limits_and_batches_hold_beside_quiet_queues(self):
        queues = self.new_types(80)
        names = list(queues)
        queues[names[25]] = {"concurrency": 2}
        queues[names[41]] = {"batch": 20}
        for n in 15, 25, 41, 70:
            self.push(range(20), ["gate", self.gate], queue=names[n])
        with self.agent(queues, concurrency=30):
            self.until(lambda: len(self.seen("call")) == 24)
            self.assertEqual([len(self.seen("call", queue=names[n])) for n in (15, 25, 41, 70)], [1, 2, 1, 20])
            self.open_gate()
            self.until(lambda: sum(self.seen("call", "size")) == 80)
        self.assertEqual([max(self.seen("call", "running", queue=names[n])) for n in (15, 25)], [1, 2])
        self.assertEqual(self.seen("call", "size", queue=names[41]), [20])

    def test_runner_serves_neighbours_alike(self):
        queues = self.new_types(300)
        served = [list(queues)[n] for n in (4, 6, 299)]
        for queue in served:
            self.push(range(100), ["sleep", 0.06], queue=queue)
        with self.agent(queues, concurrency=1):
            self.until(lambda: len(self.seen("call")) >= 12)
        self.assertEqual(self.seen("call", "queue")[:12], served * 4)

    def test_runner_does_not_ask_all_empty_queues_before_each_call(self):
        queues = {name: {"batch": 2 + n} for n, name in enumerate(self.new_types(12))}
        for queue in list(queues)[::2]:
            self.push(range(600), queue=queue)
        with self.agent(queues, concurrency=1):
            self.until(lambda: self.seen("call"))
            began = time.monotonic()
            self.until(lambda: sum(self.seen("call", "size")) == 3600)

        # No two queues share a pop. Each empty pop earns a rest of 10 ms. Without that, a call would take seven pops.
        self.assertLess(self.pops_and_waits(), len(self.seen("call")) + 100 * (time.monotonic() - began) + 150)

    def test_limited_handlers_do_not_crowd_out_the_others(self):
        queues = self.new_types(100)
        for queue in queues:
            self.push(range(40), ["sleep", 0.06], queue=queue)
        with self.agent(queues, concurrency=1):
            self.until(lambda: len(self.seen("call")) >= 20)
        self.assertEqual(self.seen("call", "queue")[:20], list(queues)[:20])
