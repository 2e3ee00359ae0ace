// One run of a worker: the slots in which handlers run, and the shutdown.
//
// Feed pops leases into the Backlog, from which each free slot takes a lane. A Task calls the handler. If that used the database,
// its Transaction commits the ack. All other answers go through Answers. doc/runner.md has the rules.
'use strict';

const { AsyncResource } = require('node:async_hooks');
const { setMaxListeners } = require('node:events');
const { setImmediate: nextTurn } = require('node:timers/promises');
const { Answers } = require('./answering');
const { Backlog, HORIZON_MS } = require('../rules/backlog');
const { watchForCancels } = require('./cancels');
const { Clock } = require('./time_limits');
const { untilEmpty } = require('./draining');
const { Interruption } = require('../rules/errors');
const { Failures } = require('../rules/answers');
const { Feed } = require('./popping');
const { Link } = require('../db/own_statements');
const { Pool } = require('../db/pool');
const { Recorder } = require('./recording');
const { keepSchedules } = require('../schedule');
const { Servers } = require('../db/servers');
const { Task } = require('./call');

/**
 * @typedef {import('../rules/backlog').Lease} Lease
 * @typedef {import('../rules/backlog').Lane} Lane
 * @typedef {import('./popping').Delivery} Delivery
 * @typedef {{ task: import('./call').Task | undefined }} Slot
 * @typedef {{ handler: (argument: any) => unknown, batch?: number, timeout?: number, concurrency?: number,
 *             outcomes?: string, parse?: (payload: any) => unknown }} Handling
 * @typedef {{ settings: Settings, servers: Servers, pool: Pool, clock: Clock, scope: AsyncResource }} Services
 *
 * @typedef {object} Settings
 * @property {(string | import('pg').ClientConfig)[]} configs
 * @property {[string, Handling][]} queues
 * @property {number} concurrency
 * @property {number} poolSize
 * @property {string | undefined} group
 * @property {string | undefined} lease
 * @property {boolean | undefined} fair
 * @property {string} retryDelay
 * @property {number | undefined} shutdownMs
 * @property {import('../schedule').Schedule[]} schedules
 * @property {((argument: any, next: () => Promise<unknown>) => unknown) | undefined} around
 * @property {(text: string, error: unknown, level?: 'error') => void} log It does not throw.
 * @property {string | undefined} strayGroup An unknown option that seems to name a consumer group.
 * @property {string} wait The rest is what the class Worker changes.
 * @property {boolean} isWorker
 * @property {boolean} renew
 * @property {boolean} sharesPool
 * @property {number} popLimit
 * @property {import('./popping').Pop} [pop]
 * @property {typeof import('../db/transaction').Transaction} Transaction
 */

const MOST_UNACKED = 4000;
const TURN_MS = 10; // Handlers that never wait must leave the event loop a turn this often.
const LAST_ANSWERS_MS = 5000; // after the deadline of a shutdown
const ISOLATION_MS = 5000; // After this wait for the running jobs, another worker may have taken the suspect.
const EVICTION_MS = 1000; // is enough to take the place of a closed connection

class Run {
  /** Its connections are closed. */
  ended = false;
  /** The number of leases so far. */
  accepted = 0;
  #services;
  #settings;
  #stop = new AbortController();
  #feed;
  #answers;
  #failures;
  /** @type {Slot[]} */
  #slots;
  #free;
  #finishedAt = -Infinity;
  #evictAt = 0;
  #turnAt = 0;
  /** @type {Promise<void> | undefined} */
  #turn;

  /** @param {Settings} settings */
  constructor(settings) {
    const servers = new Servers(settings.configs, settings.log, this.stopping);
    setMaxListeners(0, this.stopping);
    this.#settings = settings;
    const pool = new Pool(servers, settings.poolSize, settings.isWorker);
    this.#services = {
      settings,
      servers,
      pool,
      clock: new Clock(() => this.#renew()),
      scope: new AsyncResource('qlog'),
    };
    this.backlog = new Backlog(settings.concurrency);
    this.#feed = new Feed(this.#services, this);
    this.#answers = new Answers(this.#services, this);
    this.recorder = new Recorder(this.#services);
    this.#failures = new Failures(settings, this.#answers, this.stopping);
    this.#slots = Array.from(
      { length: settings.concurrency },
      () => /** @type {Slot} */ ({ task: undefined }),
    );
    this.#free = [...this.#slots];
  }

  get stopping() {
    return this.#stop.signal;
  }

  get tasks() {
    return this.#slots.flatMap(({ task }) => task ?? []);
  }

  /** It holds no message. */
  get idle() {
    return this.#answers.leases.size === 0;
  }

  /** @param {number} patienceMs */
  isHealthy(patienceMs) {
    const now = performance.now();
    return (
      this.#settings.queues.length === 0 ||
      now - Math.max(this.#feed.poppedAt, this.#finishedAt) < patienceMs ||
      this.tasks.some(({ startedAt, lane }) => now < startedAt + (lane.lease.queue.timeout ?? 0))
    );
  }

  /** Makes all messages due until the queues are empty, and then stops. */
  async drain() {
    await untilEmpty(this.#services, new Link(this.#services, true), this).finally(() =>
      this.stop(),
    );
  }

  /** A pop has succeeded, so its queues and its group exist. */
  get hasPopped() {
    return this.#feed.poppedAt > 0;
  }

  stop() {
    this.#stop.abort();
    this.#giveBack(this.backlog.remove(() => true));
    this.wake();
  }

  async #checkAndFeed() {
    if (this.#settings.queues.some(([, { outcomes }]) => outcomes))
      await this.recorder.check().catch((error) => this.stopping.aborted || Promise.reject(error));
    return this.#feed.loop();
  }

  /** Works until stop() or a permanent error, and then shuts down. */
  async work() {
    const { servers } = this.#services;
    const answers = this.#answers;
    const ticks = setInterval(() => this.#tick(), HORIZON_MS);
    const stopped = new Promise((resolve) => this.stopping.addEventListener('abort', resolve));
    /** @type {unknown[]} */
    const errors = [];
    const fail = (/** @type {unknown} */ error) => {
      errors.push(error);
      this.stop();
    };

    const { isWorker, queues } = this.#settings;
    if (!isWorker) watchForCancels(this.#services, answers.link, this);
    keepSchedules(this.#settings, answers.link, this.stopping).catch(fail);
    if (!isWorker) this.recorder.loop(this);
    const fed = queues.length > 0 || isWorker ? this.#checkAndFeed().catch(fail) : stopped;
    const answered = fed.then(() => answers.until(() => this.idle));

    // Beside the first statement of the feed, this opens a second connection, which the first renewal may need at once.
    if (!isWorker) answers.link.query('', []).catch(() => {});

    await stopped;
    if (!(await endsWithin(answered, this.#settings.shutdownMs))) {
      for (const { task } of this.#slots)
        task?.interrupt(new Interruption('the worker has stopped before the end of the job'));
      await endsWithin(answered, LAST_ANSWERS_MS);
    }
    this.ended = true;
    clearInterval(ticks);
    servers.close();
    if (errors.length > 0) throw errors[0];
  }

  /**
   * How many messages to pop now. Handlers must not outrun their acks.
   * @param {boolean} popsAhead
   */
  wanted(popsAhead) {
    if (this.#answers.pending > MOST_UNACKED) return 0;
    return popsAhead ? this.backlog.wanted(this.#free.length) : this.#free.length;
  }

  wake() {
    this.#feed.wake();
  }

  /**
   * @param {Lease} lease
   * @param {Delivery[]} messages
   */
  accept(lease, messages) {
    this.accepted++;
    this.#turnAt = performance.now() + TURN_MS;
    this.#answers.leases.add(lease);
    if (this.stopping.aborted) return void this.#answers.release(lease, messages);
    this.backlog.add(lease, messages);
    for (let lane; this.#free.length > 0 && (lane = this.backlog.take());) this.#serve(lane);

    // A message on its last attempt must not wait here, where it would become a dead letter if the worker died.
    const { retryLimit } = lease.queue;
    const isLast = (/** @type {Delivery} */ { attempt }) => attempt > retryLimit;
    return this.#giveBack(
      this.backlog.remove(
        (other) => other === lease,
        (lane) => lane.messages.some(isLast),
      ),
    );
  }

  /**
   * Runs a suspect alone, or else gives it back and waits for the running jobs. The caller pops nothing meanwhile.
   * @param {Lease} lease
   * @param {Delivery[]} messages
   * @param {Delivery} suspect
   */
  async isolate(lease, messages, suspect) {
    const answers = this.#answers;
    answers.leases.add(lease);
    this.#giveBack(this.backlog.remove(() => true));
    if (this.#free.length < this.#slots.length) {
      await answers.release(lease, messages);
      await endsWithin(
        answers.until(() => this.idle),
        ISOLATION_MS,
      );
      return;
    }
    await answers.release(
      lease,
      messages.filter((message) => message !== suspect),
    );
    await answers.until(() => answers.leases.size === 1);
    this.accept(lease, [suspect]);
    await answers.until(() => this.idle);
  }

  /**
   * Its messages may be with another worker by now, so no more of them start.
   * @param {Lease} lease
   */
  lose(lease) {
    lease.lost = true;
    this.#giveBack(this.backlog.remove((other) => other === lease));
    if (!this.#settings.isWorker)
      for (const task of this.tasks) if (task.lane.lease === lease) task.cancel();
  }

  #tick() {
    const now = performance.now();
    this.#services.servers.tick(HORIZON_MS);
    this.#services.clock.read(now);
    this.#renew();
    if (this.#services.pool.reserve?.starved) this.#evict(now);
    this.backlog.tick(now);
    this.#giveBack(this.backlog.remove((lease) => lease.isStale(now)));
    this.wake();
  }

  #renew() {
    this.#answers.tick(
      performance.now(),
      this.#settings.isWorker ? 0 : this.#services.clock.fearedMs,
    );
  }

  /**
   * Takes the connection of the youngest task before a lease runs out, which would cost all its jobs an attempt.
   * @param {number} now
   */
  #evict(now) {
    if (
      now < this.#evictAt ||
      ![...this.#answers.leases].some((lease) => !lease.lost && now > lease.timeAt(1 / 2))
    )
      return;
    this.#evictAt = now + EVICTION_MS;
    const [youngest] = this.tasks
      .filter((task) => !task.ended && task.transaction?.connection)
      .sort((a, b) => b.startedAt - a.startedAt);
    youngest?.interrupt(
      new Interruption(
        'the server is full, and the runner needs the connection of this job to renew its leases',
      ),
    );
  }

  /** @param {Lane[]} lanes */
  #giveBack(lanes) {
    for (const lease of new Set(lanes.map((lane) => lane.lease))) {
      this.#answers.release(
        lease,
        lanes.flatMap((lane) => (lane.lease === lease ? lane.messages : [])),
      );
    }
  }

  /**
   * Takes a free slot, and works off lanes until none is left.
   * @param {Lane | undefined} lane
   */
  async #serve(lane) {
    const slot = /** @type {Slot} */ (this.#free.pop());
    const { clock, servers } = this.#services;
    let now = performance.now();
    clock.read(now);
    clock.enter();
    for (; lane; lane = this.backlog.take()) {
      const { lease, messages } = lane;
      lease.running++;
      this.wake();
      for (let first = true; messages.length > 0; first = false) {
        // The slots that wait for a turn go on together, and the first of them may use it up.
        for (; now > this.#turnAt; now = performance.now()) await this.#leaveTurn();

        // The rest of a key goes back if the lease may have lapsed, or if it keeps more urgent work from the slots.
        const yields =
          !first &&
          (lane.halted || now > lease.timeAt(1) || (lease.isStale(now) && this.#free.length === 0));
        if (yields || lease.lost || this.stopping.aborted) {
          await this.#answers.release(lease, messages.splice(0));
          now = performance.now();
        } else {
          const start = now;
          const committed = await this.#attempt(
            slot,
            lane,
            messages.splice(0, lease.queue.batch ?? 1),
            start,
          );
          this.#finishedAt = now = performance.now();
          clock.read(now);
          this.backlog.count(now - start, committed && servers.commitsInTurn);
        }
      }
      lease.running--;
      lease.queue.lanes--;
    }
    clock.leave();
    this.#free.push(slot);
    this.wake();
  }

  #leaveTurn() {
    return (this.#turn ??= nextTurn().then(() => {
      this.#turn = undefined;
      this.#turnAt = performance.now() + TURN_MS;
    }));
  }

  /**
   * Calls the handler, and sees to it that each message gets one answer. Returns whether a transaction has committed the ack.
   * @param {Slot} slot
   * @param {Lane} lane
   * @param {Delivery[]} messages
   * @returns {Promise<boolean>}
   */
  async #attempt(slot, lane, messages, now = performance.now()) {
    const task = (slot.task = new Task(this.#services, lane, messages, now));
    let committed = false;
    let isLarge = false;
    try {
      await task.run();
      if (this.recorder.wants(task)) {
        if (!this.recorder.isInstalled) await this.recorder.search();
        isLarge = this.recorder.note(task);
      }
      const { transaction } = task;
      if (transaction?.connection) {
        // After a crash, an earlier job of the key must not run again behind this one's changes.
        if (lane.unacked > 0) await this.#answers.until(() => lane.unacked === 0);
        if (lane.broken)
          throw new Interruption('an earlier job of its key could not be acknowledged');
        committed = await transaction.commit(
          transaction.connection,
          messages.map(({ message_id: id }) => id),
        );
        transaction.release();
      }
    } catch (error) {
      await task.transaction?.rollBack(task.interruption);
      await this.#failures.answer(task, error, (part) => this.#attempt(slot, lane, part));
      slot.task = undefined;
      return false;
    }
    slot.task = undefined;
    lane.nacksInRow = 0;
    if (committed) {
      for (const { message_id: id } of messages) lane.lease.records.delete(id);
      lane.lease.acked += messages.length;
      this.#answers.note(lane.lease, messages.length);
    } else {
      this.#answers.ack(lane, messages);
      if (isLarge) await this.#answers.until(() => lane.unacked === 0);
    }
    return committed;
  }
}

/**
 * @param {Promise<unknown>} promise
 * @param {number | undefined} milliseconds Without them, it waits for ever.
 * @returns {Promise<boolean>}
 */
function endsWithin(promise, milliseconds) {
  return new Promise((resolve) => {
    const timer = milliseconds === undefined ? undefined : setTimeout(resolve, milliseconds, false);
    promise.then(() => {
      clearTimeout(timer);
      resolve(true);
    });
  });
}

module.exports = { Run };
