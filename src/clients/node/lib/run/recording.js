// The runner's side of the extension qlog_jobs: acks with outcomes, progress, and the calls of job_upkeep().
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { Reject, stateOf } = require('../rules/errors');
const { FIND, JOBS_MISSING, toExtension } = require('../db/extension');
const { stringify } = require('../db/json');
const { Link } = require('../db/own_statements');

/** @typedef {import('../rules/backlog').Lease} Lease */
/** @typedef {import('./popping').Delivery} Delivery */
/** @typedef {{ result: string | null, attempt: number, partition: string, startedAt: number }} JobRecord What is stored with an ack. */

const MOST_BYTES = 1048576; // as in job_ack
const MOST_SHARED = 16384; // A slot waits for the ack of larger results, so that they do not pile up.
const SEARCH_MS = 60000; // for an extension that is not installed
const GONE = ['42883', '3F000'];

const ACK = `SELECT a.id, CASE a.plain WHEN '{}' THEN 0 ELSE qlog.queue_ack(a.id, a.plain) END + CASE a.ids WHEN '{}' THEN 0
                    ELSE qlog_jobs.job_ack_batch(a.queue, a.id, a.ids, a.results, a.attempts, a.partitions, a.elapsed, $2, a.keep) END AS count
             FROM set_config('lock_timeout', '100', true), json_to_recordset($1)
                  AS a (id bigint, queue text, keep interval, plain uuid[], ids uuid[], results text[], attempts int[], partitions text[], elapsed float8[])`;

// The name of the guard is in two parts, so that it is not taken for one in the extension's schema.
const REPORT = `SELECT qlog_jobs.job_report(r.queue, r.id, r.progress::json, $2),
                       set_config('qlog' || '.require_ack', 'off', true), set_config('synchronous_commit', 'off', true)
                FROM json_to_recordset($1) AS r (queue text, id uuid, progress text)`;

/** @type {(key: string, value: unknown) => unknown} Refuses what JSON.stringify would silently turn into null, {} or nothing. */
const refuseLosses = (key, value) => {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`it has ${value}`);
  if (
    typeof value === 'function' ||
    typeof value === 'symbol' ||
    [Map, Set, Promise, Error, RegExp, ArrayBuffer].some((kind) => value instanceof kind)
  ) {
    throw new TypeError(`it has ${Object.prototype.toString.call(value)}`);
  }
  return typeof value === 'bigint' ? 0 : value;
};

/**
 * Returns JSON that the server will take. No retry would mend a failure, so it rejects the job.
 * @param {string} what
 * @param {unknown} value
 */
function encode(what, value) {
  if (value == null) return null;
  let text;
  try {
    JSON.stringify(value, refuseLosses);
    text = stringify(value) ?? 'null';
  } catch (cause) {
    throw new Reject(`${what} is not JSON: ${Object(cause).message}`);
  }
  if (Buffer.byteLength(text) > MOST_BYTES)
    throw new Reject(
      `${what} has ${Buffer.byteLength(text)} bytes, and the limit is ${MOST_BYTES}`,
    );
  return text;
}

/**
 * A handler that has not asked for outcomes may return anything.
 * @param {import('./call').Task} task
 */
function encodeResults({
  lane: {
    lease: { queue },
  },
  messages,
  result,
}) {
  if (!queue.outcomes || result == null) return [];
  const values = queue.batch ? result : [result];
  if (!Array.isArray(values) || values.length !== messages.length) {
    throw new Reject(
      'a batch handler with outcomes must return nothing, or an array with a result for each job',
    );
  }
  return values.map((value) => encode('the result', value));
}

/** @type {(message: Delivery) => boolean} */
const isMember = ({ headers }) => headers != null && Object(headers).qlog_flow !== undefined;

/** @type {(text: string | null | undefined) => string} */
const literal = (text) => (text == null ? 'NULL' : `E'${text.replace(/['\\]/g, '$&$&')}'`);

/** @type {(texts: (string | null)[]) => string} */
const textArray = (texts) =>
  literal(
    `{${texts.map((text) => (text === null ? 'NULL' : `"${text.replace(/["\\]/g, '\\$&')}"`))}}`,
  );

/**
 * Returns the arguments of job_ack_batch. The messages in `plain` have no outcome.
 * @param {Lease} lease
 * @param {string[]} all
 */
function toArguments({ id, queue, records }, all) {
  const ids = all.filter((each) => records.has(each));
  const found = ids.map((each) => /** @type {JobRecord} */ (records.get(each)));
  const now = performance.now();
  return {
    id,
    ids,
    queue: queue.name,
    keep: queue.outcomes,
    plain: ids.length < all.length ? all.filter((each) => !records.has(each)) : [],
    results: found.map(({ result }) => result),
    attempts: found.map(({ attempt }) => attempt),
    partitions: found.map(({ partition }) => partition),
    elapsed: found.map(({ startedAt }) => Math.round((now - startedAt) * 1000) / 1e6),
  };
}

/**
 * Returns a statement that acknowledges messages with their outcomes, and counts them for each lease.
 * @type {(byLease: Map<Lease, string[]>, group: string | undefined) => [string, unknown[]]}
 */
const recordingAcks = (byLease, group) => [
  ACK,
  [JSON.stringify([...byLease].map(([lease, ids]) => toArguments(lease, ids))), group],
];

/**
 * Returns the strict ack of a handler's transaction. It must not be qualified again, because a result may hold any text.
 * @param {import('./run').Services} services
 * @param {Lease} lease
 * @param {string[]} all
 */
function recordingAck(
  {
    servers: {
      extension: { qualify },
    },
    settings,
  },
  lease,
  all,
) {
  const { id, queue, keep, plain, ids, results, attempts, partitions, elapsed } = toArguments(
    lease,
    all,
  );
  const call = `${qualify('qlog_jobs.job_ack_batch')}(${literal(queue)}, ${id}, '{${ids}}', ${textArray(results)}, '{${attempts}}',
                ${textArray(partitions)}, '{${elapsed}}', ${literal(settings.group)}, ${literal(keep)}, true)`;
  return plain.length > 0
    ? `${call} + ${qualify('qlog.queue_ack')}(${id}, '{${plain}}', strict => true)`
    : call;
}

class Recorder {
  #services;
  #link;
  #memberAt = -Infinity;
  #upkeepAt = -Infinity;
  #upkeepMs = 0;
  #searchedAt = performance.now();

  /** @param {import('./run').Services} services */
  constructor(services) {
    this.#services = services;
    this.#link = new Link(services, true);
  }

  get isInstalled() {
    return this.#services.servers.extension.hasJobs;
  }

  /** Throws if the server cannot keep outcomes. */
  async check() {
    await this.search();
    if (this.#services.servers.extension.isRouter)
      throw new Error('outcomes do not work through a router');
    if (!this.isInstalled) throw new Error(JOBS_MISSING);
  }

  /** Looks for the extension again, which may have been created or dropped since the runner connected. */
  async search() {
    this.#searchedAt = performance.now();
    this.#services.servers.extension = toExtension(await this.#link.query(FIND, []));
  }

  /** @param {import('./call').Task} task */
  wants({ lane, messages }) {
    return (
      lane.lease.queue.outcomes !== undefined ||
      (messages.some(isMember) && !this.#services.settings.isWorker)
    );
  }

  /**
   * Keeps the outcomes of a task for its ack. Returns whether they are large.
   * @param {import('./call').Task} task
   */
  note(task) {
    const {
      lane: { lease },
      messages,
      startedAt,
    } = task;
    if (!this.isInstalled && !lease.queue.outcomes) return false; // The flow has gone with the extension.
    const results = encodeResults(task);
    let size = 0;
    messages.forEach((message, index) => {
      if (isMember(message)) this.#memberAt = performance.now();
      else if (!lease.queue.outcomes) return;
      lease.records.set(message.message_id, {
        result: results[index] ?? null,
        attempt: message.attempt,
        partition: message.partition,
        startedAt,
      });
      size += results[index]?.length ?? 0;
    });
    return size > MOST_SHARED;
  }

  /** @param {{ ended: boolean, tasks: import('./call').Task[] }} run */
  async loop(run) {
    for (
      let last;
      !run.ended;
      await sleep(performance.now() - this.#memberAt < 100 ? 10 : 100, null, { ref: false })
    ) {
      try {
        const reports = run.tasks.flatMap((task) => task.takeProgress());
        if (
          !this.isInstalled &&
          (reports.length > 0 || performance.now() - this.#searchedAt > SEARCH_MS)
        )
          await this.search();
        if (reports.length > 0 && !this.isInstalled) throw new Error(JOBS_MISSING);
        if (reports.length > 0)
          await this.#link.query(REPORT, [JSON.stringify(reports), this.#services.settings.group]);
        if (this.#isDue()) await this.upkeep();
      } catch (error) {
        if (!run.ended && !this.#link.givenUp && String(error) !== last)
          this.#services.settings.log('could not report progress or call job_upkeep():', error);
        last = String(error);
      }
    }
  }

  /** Upkeep runs every second, and in doubling steps after a member that may have been the last. It takes at most a tenth of the time. */
  #isDue() {
    const quiet = performance.now() - this.#memberAt;
    const since = performance.now() - this.#upkeepAt;
    return (
      since > Math.min(10 * this.#upkeepMs, 10000) &&
      (since > 1000 || (quiet > 10 && since > quiet / 2))
    );
  }

  async upkeep() {
    if (!this.isInstalled) return;
    const start = (this.#upkeepAt = performance.now());
    await this.#link
      .query('CALL qlog_jobs.job_upkeep()', [])
      .catch((error) => (GONE.includes(stateOf(error)) ? this.search() : Promise.reject(error)));
    this.#upkeepMs = performance.now() - start;
  }
}

module.exports = { Recorder, encode, encodeResults, recordingAck, recordingAcks };
