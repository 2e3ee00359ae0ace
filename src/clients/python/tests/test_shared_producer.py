"""Producer and AsyncProducer: sharing, locks, memory, interruptions, forks, and the connection."""

import asyncio
import os
import select
import signal
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from queue import SimpleQueue

import psycopg
import pytest
from producing import Relay, Tasks, Threads, ending
from qlog_pg import AsyncProducer, OutcomeUnknown, Producer, ProducerFull, Queue, push
from qlog_pg.rules.sharing import lock_wait_ms
from support import PATIENCE, SCHEMA, sql, until

needs_direct = pytest.mark.skipif(os.environ["PGDATABASE"] == "pooled", reason="needs the session")


@pytest.fixture
def queue():
    name = f"q{uuid.uuid4().hex}"
    sql("SELECT qlog.queue_create(%s)", name)
    return name


def popped(queue):
    pop = "SELECT message_id, payload FROM qlog.queue_pop(%s::text, 1000, auto_ack => true)"
    return sql(pop, queue)


def payloads(queue):
    return [payload for _, payload in popped(queue)]


def numbered(queue, count):
    return [(queue, n, {}) for n in range(count)]


@contextmanager
def locked_queue():
    """An open transaction has created a queue, so a push into it must wait for the COMMIT."""
    name = f"locked {uuid.uuid4().hex}"
    with psycopg.connect(prepare_threshold=None) as holder:
        holder.execute(f"SELECT {SCHEMA}.queue_create('{name}')")
        yield name


def await_lock_wait():
    until(lambda: sql("SELECT 1 FROM pg_locks WHERE NOT granted"))


@pytest.mark.parametrize("flavor", [Threads, Tasks])
class TestBoth:
    def test_pushes_share_statements_and_each_gets_its_own_id_in_order(self, flavor, queue):
        with closing(Relay(queue)) as relay, closing(flavor(relay.conninfo)) as producer:
            ids = producer.at_once(numbered(Queue(queue), 150))
        assert relay.statements == (3 if flavor is Threads else 2)  # The first thread goes alone.
        assert popped(queue) == list(zip(ids, range(150)))

    def test_only_the_push_that_waits_for_a_lock_fails(self, flavor, queue):
        with locked_queue() as locked, closing(flavor(lock_timeout="300 ms")) as producer:
            endings = producer.at_once([(locked if n == 4 else queue, n, {}) for n in range(8)])
        assert isinstance(endings[4], psycopg.errors.LockNotAvailable)
        assert payloads(queue) == [0, 1, 2, 3, 5, 6, 7]

    def test_only_the_push_that_waits_for_a_dedup_id_fails(self, flavor, queue):
        with open_push(queue, 4), closing(flavor(lock_timeout="300 ms")) as producer:
            endings = producer.at_once([(queue, n, {"dedup_id": n}) for n in range(8)])
        assert isinstance(endings[4], psycopg.errors.LockNotAvailable)
        assert payloads(queue) == [0, 1, 2, 3, 5, 6, 7, "first"]

    def test_a_full_producer_refuses_pushes_until_it_has_room_again(self, flavor, queue):
        with closing(flavor(max_bytes=10000)) as producer:
            endings = producer.at_once([(queue, "x" * 2000, {})] * 5)
            endings += producer.at_once([(queue, "x" * 20000, {})])  # One alone may be larger.
        assert list(map(type, endings)) == [uuid.UUID] * 3 + [ProducerFull] * 2 + [uuid.UUID]
        assert len(popped(queue)) == 4

    def test_more_mixes_of_options_than_are_kept_prepared(self, flavor, queue):
        with closing(flavor()) as producer:
            for mix in range(64):
                options = dict(partition="p", dedup_id=mix, headers=1, ttl="1 h", delay="0 s")
                chosen = dict(each for bit, each in enumerate(options.items()) if mix >> bit & 1)
                producer.at_once([(queue, mix if mix < 32 else bytes([mix]), chosen)])
        assert sql("SELECT pushed FROM qlog.qlog_stat_queues WHERE queue = %s", queue) == [(64,)]

    @needs_direct
    def test_a_connection_that_ends_while_it_is_idle_fails_no_push(self, flavor, queue):
        sessions = "FROM pg_stat_activity WHERE application_name = %s"
        with closing(flavor(f"application_name={queue}")) as producer:
            producer.at_once([(queue, 1, {})])
            sql(f"SELECT pg_terminate_backend(pid) {sessions}", queue)
            until(lambda: not sql(f"SELECT 1 {sessions}", queue))
            producer.at_once([(queue, 2, {})])
        assert payloads(queue) == [1, 2]
        until(lambda: not sql(f"SELECT 1 {sessions}", queue))  # close() has ended the second.

    def test_a_connection_that_is_reset_while_it_is_idle_fails_no_push(self, flavor, queue):
        with closing(Relay(queue)) as relay, closing(flavor(relay.conninfo)) as producer:
            producer.at_once([(queue, 1, {})])
            relay.reset()
            select.select([producer.producer._sender()._connection._connection], [], [])
            assert list(map(type, producer.at_once([(queue, 2, {})]))) == [uuid.UUID]
        assert payloads(queue) == [1, 2]

    def test_it_tries_each_host_and_without_any_the_outcome_is_known(self, flavor, queue):
        absent = os.path.dirname(__file__)
        with closing(flavor(f"host={absent},{os.environ['PGHOST']}")) as producer:
            producer.at_once([(queue, "stored", {})])
        with closing(flavor(f"host={absent}")) as producer:
            assert set(map(type, producer.at_once(numbered(queue, 5)))) == {
                psycopg.OperationalError
            }
        assert payloads(queue) == ["stored"]

    def test_a_forked_child_has_a_connection_of_its_own(self, flavor, queue):
        with closing(Relay(queue)) as relay, closing(flavor(relay.conninfo)) as producer:
            producer.at_once([(queue, 1, {})])
            if (child := os.fork()) == 0:
                try:
                    producer.at_once([(queue, 2, {})])
                    producer.close()
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            producer.at_once([(queue, 3, {})])
            assert relay.connections == 2
        assert payloads(queue) == [1, 2, 3]

    def test_mistakes_are_refused(self, flavor):
        with pytest.raises(ValueError, match="max_bytes must be a whole number"):
            flavor(max_bytes=0)
        with pytest.raises(ValueError, match="lock_timeout must be"):
            flavor(lock_timeout="soon")
        with pytest.raises(psycopg.ProgrammingError):
            flavor("no connection string")
        with pytest.raises(ValueError, match="timeout must be"):
            flavor(timeout="soon")
        with psycopg.connect() as db, pytest.raises(TypeError, match="string, not a Connection"):
            flavor(db)


def test_pushes_that_have_stood_behind_a_lock_do_not_wait_for_it_again():
    assert lock_wait_ms(2000, count=1, age_ms=5) == 2000
    assert lock_wait_ms(2000, count=8, age_ms=5) == 50
    assert lock_wait_ms(2000, count=1, age_ms=2001) == 1
    assert lock_wait_ms(0, count=1, age_ms=2001) == 0


@contextmanager
def open_push(queue, dedup_id):
    """An open transaction has pushed a dedup id. It commits unless the caller rolls it back."""
    with psycopg.connect(prepare_threshold=None) as holder:
        yield holder, push(holder, queue, "first", dedup_id=dedup_id)


def test_a_push_that_waits_for_a_dedup_id_holds_up_no_other_thread(queue):
    with Producer(lock_timeout=None) as producer, ThreadPoolExecutor() as threads:
        with open_push(queue, "x") as (_, first):
            loser = threads.submit(producer.push, queue, "second", dedup_id="x")
            until(lambda: producer._sender()._aside)
            producer.push(queue, "other", dedup_id="y")
            producer.push(queue, "plain")
            assert not loser.done()
        assert loser.result(PATIENCE) == first
    assert payloads(queue) == ["other", "plain", "first"]


def test_tasks_that_wait_for_one_dedup_id_keep_their_order_and_close_waits_for_them(queue):
    async def main():
        async with AsyncProducer(lock_timeout=None) as producer:
            with open_push(queue, "x") as (holder, _):
                waiting = asyncio.gather(
                    *(producer.push(queue, n, dedup_id="x", on_duplicate="replace") for n in (1, 2))
                )
                await asyncio.create_task(producer.push(queue, "other"))
                assert not waiting.done()
                holder.rollback()
        assert payloads(queue) == ["other", 2]
        await waiting

    asyncio.run(main())


def test_a_push_with_a_dedup_id_keeps_its_place_while_it_waits_for_another_lock():
    with Producer(lock_timeout=None) as producer, ThreadPoolExecutor() as threads:
        with locked_queue() as locked:
            threads.submit(producer.push, locked, 1, dedup_id="x")
            until(lambda: sql("SELECT 1 FROM pg_locks WHERE waitstart < now() - interval '0.2 s'"))
            threads.submit(producer.push, locked, 2)
    assert payloads(locked) == [1, 2]


def test_close_waits_for_the_threads_that_have_pushed(queue):
    producer = Producer(lock_timeout=None)
    sender = producer._sender()
    with ThreadPoolExecutor() as threads:
        with locked_queue() as locked:
            threads.submit(producer.push, locked, 1)
            await_lock_wait()
            threads.submit(producer.push, queue, 2)
            until(lambda: sender._waiting)
            closed = threads.submit(producer.close)
            until(lambda: sender._is_closed)
            with pytest.raises(RuntimeError, match="the producer is closed"):
                producer.push(queue, 3)
            assert not closed.done()
        closed.result()
        assert (payloads(locked), payloads(queue)) == ([1], [2])


class Alarm(Exception):
    pass


@contextmanager
def interrupted_after(preparation):
    """Once a function has returned in another thread, a signal handler raises Alarm in this one."""

    def ring(*_):
        raise Alarm

    def prepare_and_signal():
        preparation()
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    before = signal.signal(signal.SIGUSR1, ring)
    threading.Thread(target=prepare_and_signal).start()
    with pytest.raises(Alarm):
        yield
    signal.signal(signal.SIGUSR1, before)


def test_an_interrupted_thread_that_sends_fails_no_other(queue):
    with Producer(lock_timeout=None) as producer, ThreadPoolExecutor() as threads:
        others = []

        def let_another_wait():
            await_lock_wait()
            others.append(threads.submit(producer.push, queue, 2))
            until(lambda: producer._sender()._waiting)

        with locked_queue() as locked:
            with interrupted_after(let_another_wait):
                producer.push(locked, 1)
            assert [(others[0].result(), 2)] == popped(queue)


def test_an_interrupted_thread_that_waits_withdraws_its_message(queue):
    with Producer(lock_timeout=None) as producer, ThreadPoolExecutor() as threads:
        with locked_queue() as locked:
            threads.submit(producer.push, locked, 1)
            await_lock_wait()
            with interrupted_after(lambda: until(lambda: producer._sender()._waiting)):
                producer.push(queue, 2)
        producer.push(queue, 3)
    assert (payloads(locked), payloads(queue)) == ([1], [3])


def test_a_signal_handler_may_close_the_producer_whose_push_it_has_interrupted(queue):
    producer = Producer(lock_timeout=None)
    has_closed, endings = threading.Event(), []

    def close(*_):
        endings.append(ending(producer.push, queue, 2))
        producer.close()
        has_closed.set()

    def lock_and_signal():
        with locked_queue() as locked:
            names.put(locked)
            await_lock_wait()
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            has_closed.wait()

    names = SimpleQueue()
    before = signal.signal(signal.SIGUSR1, close)
    threading.Thread(target=lock_and_signal, daemon=True).start()
    locked = names.get()
    assert [(producer.push(locked, 1), 1)] == popped(locked)
    signal.signal(signal.SIGUSR1, before)
    assert "a signal handler cannot push" in str(endings[0])
    assert not producer._sender()._connection.is_open()
    with pytest.raises(RuntimeError, match="the producer is closed"):
        producer.push(queue, 3)


def test_a_loop_is_refused_while_another_uses_the_producer(queue):
    producer = AsyncProducer(lock_timeout=None)
    with ThreadPoolExecutor() as threads:
        with locked_queue() as locked:
            threads.submit(asyncio.run, producer.push(locked, 1))
            await_lock_wait()
            for call in producer.push(queue, 2), producer.close():
                with pytest.raises(RuntimeError, match="in use in another event loop"):
                    asyncio.run(call)
    asyncio.run(producer.push(queue, 3))
    asyncio.run(producer.close())
    assert (payloads(locked), payloads(queue)) == ([1], [3])


def test_a_loop_that_comes_while_another_takes_the_turn_is_refused_too(queue):
    producer = AsyncProducer(lock_timeout=None)
    start_sending, rivals = producer._start_sending, []

    def let_a_rival_come_first(sender):
        del producer._start_sending
        rivals.append(threads.submit(ending, asyncio.run, producer.push(queue, 2)))
        wait(rivals, timeout=0.3)
        start_sending(sender)

    producer._start_sending = let_a_rival_come_first
    with ThreadPoolExecutor() as threads:
        with locked_queue() as locked:
            threads.submit(asyncio.run, producer.push(locked, 1))
            await_lock_wait()
            assert "in use in another event loop" in str(rivals[0].result(PATIENCE))
    asyncio.run(producer.close())
    assert (payloads(locked), payloads(queue)) == ([1], [])


def test_a_cancelled_task_withdraws_its_message_unless_that_is_under_way(queue):
    async def main():
        async with AsyncProducer(lock_timeout=None) as producer:
            with locked_queue() as locked:
                tasks = [asyncio.create_task(producer.push(locked, 0))]
                await asyncio.to_thread(await_lock_wait)
                tasks += [asyncio.create_task(producer.push(queue, n)) for n in (1, 2)]
                await asyncio.sleep(0)
                tasks[0].cancel()
                tasks[1].cancel()
        assert (payloads(locked), payloads(queue)) == ([0], [2])  # close() has waited for them.
        with pytest.raises(RuntimeError, match="the producer is closed"):
            await producer.push(queue, 3)

    asyncio.run(main())


def test_the_cancel_of_all_tasks_leaves_no_caller_waiting(queue):
    producer = AsyncProducer(lock_timeout=None)

    async def main():
        sent = asyncio.create_task(producer.push(locked, 0))
        await asyncio.to_thread(await_lock_wait)
        waiting = asyncio.create_task(producer.push(queue, 1))
        await asyncio.sleep(0)
        for task in asyncio.all_tasks() - {asyncio.current_task(), sent, waiting}:
            task.cancel()
        endings = await asyncio.gather(sent, waiting, return_exceptions=True)
        assert list(map(type, endings)) == [OutcomeUnknown, RuntimeError]
        async with producer:
            await producer.push(queue, 2)
        assert payloads(queue) == [2]

    with locked_queue() as locked:
        asyncio.run(main())
