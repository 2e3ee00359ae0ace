// What a handler gets: a job or a batch. index.d.ts describes their members.
'use strict';

const { priorityOf, withoutPriority } = require('../rules/priority');

/** @typedef {import('./call').Call} Call */

/** The fields of the message are its own properties. All else is made at its first use. */
class Job {
  #call;
  #pushedAt;

  /**
   * Returns the call to which a job belongs. It is static, so that handlers do not see it.
   * @param {Job} job
   */
  static callOf(job) {
    return job.#call;
  }

  /**
   * @param {Call} call
   * @param {import('../rules/lease').Message} message
   */
  constructor(call, message) {
    const { lease } = call.lane;
    const hex = message.payload_bytes?.slice('\\x'.length);
    this.#call = call;
    this.#pushedAt = message.pushed_at;
    this.queue = lease.policy.name;
    this.message_id = message.message_id;
    this.partition = message.partition;
    this.attempt = message.attempt;
    this.payload = message.payload ?? null;
    this.payload_bytes = hex === undefined ? null : Buffer.from(hex, 'hex');
    this.headers = withoutPriority(message.headers);
    this.priority = priorityOf(message.headers);
    this.dedup_id = message.dedup_id ?? null;
    this.lease_id = lease.id;
  }

  get pushed_at() {
    if (typeof this.#pushedAt === 'string') this.#pushedAt = new Date(this.#pushedAt);
    return this.#pushedAt;
  }

  get is_last_attempt() {
    return this.#call.lane.lease.policy.isLast(this.attempt);
  }

  /** @returns {string | undefined} Of a member of a flow, or of its follow-up. */
  get flow_id() {
    return this.headers?.qlog_flow ?? this.headers?.qlog_after_flow;
  }

  /** A getter and not a method, so that a handler can destructure its job. */
  get progress() {
    return (/** @type {unknown} */ value) => this.#call.noteProgress(this.message_id, value);
  }

  get db() {
    return this.#call.db;
  }

  get signal() {
    return this.#call.signal;
  }

  toJSON() {
    return { ...this, pushed_at: this.pushed_at };
  }
}

const CAMEL_CASE_NAMES = {
  messageId: 'message_id',
  payloadBytes: 'payload_bytes',
  dedupId: 'dedup_id',
  pushedAt: 'pushed_at',
  leaseId: 'lease_id',
  isLastAttempt: 'is_last_attempt',
  flowId: 'flow_id',
};

/**
 * Adds a member to all jobs. It lies in the prototype, so a job that is spread, logged or compared
 * does not show it.
 * @param {string} name
 * @param {(job: any) => unknown} read
 */
function addMember(name, read) {
  Object.defineProperty(Job.prototype, name, {
    get() {
      return read(this);
    },

    // A program may give its jobs such a property itself, which then is an ordinary one.
    set(value) {
      const ordinary = { writable: true, enumerable: true, configurable: true };
      Object.defineProperty(this, name, { ...ordinary, value });
    },
  });
}

for (const [alias, name] of Object.entries(CAMEL_CASE_NAMES)) addMember(alias, (job) => job[name]);

// These are bound to their job, so that a handler can destructure it.
for (const name of /** @type {const} */ (['step', 'sleep', 'waitFor', 'waitForAny'])) {
  addMember(
    name,
    (job) => (/** @type {any} */ names, /** @type {any} */ argument, /** @type {any} */ options) =>
      Job.callOf(job).steps[name](names, argument, options),
  );
}

/**
 * Returns what the hook onDeath gets: the fields of a job, without a db or steps.
 * @param {import('../rules/lease').Lease} lease
 * @param {import('../rules/lease').Message} message
 */
function deadJob(lease, message) {
  const endedCall = /** @type {Call} */ ({ lane: { lease } });
  return new Job(endedCall, message);
}

class Batch {
  #call;

  /**
   * @param {Call} call
   * @param {Job[]} jobs
   */
  constructor(call, jobs) {
    this.#call = call;
    this.queue = call.lane.lease.policy.name;
    this.jobs = jobs;
  }

  get db() {
    return this.#call.db;
  }

  get signal() {
    return this.#call.signal;
  }
}

module.exports = { Batch, Job, deadJob };
