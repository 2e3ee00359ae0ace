// For an application's test: jobs whose sleeps are skipped, and whose events are given.
'use strict';

const { Journal } = require('../db/journal');
const { encode } = require('../db/results');
const { RUNNER_MODE } = require('../run/mode');
const { monotonicMs } = require('../time/clock');

/** @typedef {import('../db/journal').Entry} Entry */
/** @typedef {Map<string, string>} Events The JSON of each event's payload, by its name. */

/**
 * What the calls of a drain() that skips waits tell the loop that waits for its end.
 * @typedef {object} Stuck
 * @property {Set<string>} waiting The jobs whose last call has ended in a wait without a timeout.
 * @property {unknown} [refusal] The error of a job that keeps being refused.
 * @property {{ error: unknown, at: number }} [lastRefusal]
 */

const REFUSALS_MAX = 16; // of one job
const RECENT_MS = 2000; // A refused job comes again much sooner.

/** @type {Entry} */
const SLEPT = { state: 'done', result: null };

/**
 * Checks the option `events` of a test.
 * @param {Record<string, unknown> | undefined} events
 * @returns {Events}
 */
function toEvents(events) {
  const encoded = new Map();
  for (const [name, payload] of Object.entries(events ?? {})) {
    if (payload == null) throw new TypeError(`the event '${name}' needs a payload, such as true`);
    encoded.set(name, encode(`the event '${name}'`, payload));
  }
  return encoded;
}

/**
 * Returns how a wait ends whose events nobody has sent. The first of the test's events that is
 * awaited wins. Without one, and without a timeout, the wait goes on.
 * @param {Events} events
 * @param {string[]} awaited
 * @param {string | undefined} timeout
 * @returns {Entry}
 */
function hurriedWait(events, awaited, timeout) {
  const [winner, result] = [...events].find(([name]) => awaited.includes(name)) ?? [];
  if (result !== undefined) return { state: 'done', result, winner };
  return { state: timeout === undefined ? 'waiting' : 'timed out', result: null };
}

/**
 * Returns a function that tells how a sleep or a wait ends. With the option replay, each one first
 * suspends its job once.
 * @param {boolean} replay
 * @returns {(key: unknown[], entry: Entry) => Entry} The key tells one wait from all others.
 */
function replayer(replay) {
  const suspended = new Set();
  return (key, entry) => {
    const text = JSON.stringify(key);
    if (!replay || suspended.has(text)) return entry;
    suspended.add(text);
    return { ...entry, state: 'waiting' };
  };
}

/**
 * Returns the mode of a drain() that skips waits.
 * @param {Events} events
 * @param {Stuck} stuck
 * @param {boolean} replay
 * @returns {import('../run/mode').Mode}
 */
function hurriedMode(events, stuck, replay) {
  const { waiting } = stuck;
  /** @type {Map<string, number>} By message id. */
  const refusals = new Map();
  const afterReplay = replayer(replay);

  /** The server still sees each sleep and wait, so that it checks their arguments. */
  class HurriedJournal extends Journal {
    /** @type {Journal['sleep']} */
    async sleep(transaction, name, until) {
      await super.sleep(transaction, name, until);
      return afterReplay([this.id, 'sleep', name], SLEPT);
    }

    /** @type {Journal['waitFor']} */
    async waitFor(transaction, name, timeout) {
      const stored = await super.waitFor(transaction, name, timeout);
      return afterReplay([this.id, 'event', name], this.#hurry(stored, [name], timeout));
    }

    /** @type {Journal['waitForAny']} */
    async waitForAny(transaction, awaited, timeout) {
      const stored = await super.waitForAny(transaction, awaited, timeout);
      return afterReplay([this.id, 'any', stored.name], this.#hurry(stored, awaited, timeout));
    }

    /** @type {Journal['namedWait']} */
    async namedWait(transaction, name, awaited, timeout) {
      const stored = await super.namedWait(transaction, name, awaited, timeout);
      return afterReplay([this.id, 'wait', name], this.#hurry(stored, awaited, timeout));
    }

    /** @type {(stored: Entry, awaited: string[], timeout: string | undefined) => Entry} */
    #hurry(stored, awaited, timeout) {
      if (stored.state !== 'waiting') return stored;
      const entry = hurriedWait(events, awaited, timeout);
      if (entry.state === 'waiting') waiting.add(this.id);
      return { ...stored, ...entry };
    }
  }
  return {
    ...RUNNER_MODE,
    skipsWaits: true,
    noteRefusal(messages, error) {
      stuck.lastRefusal = { error, at: monotonicMs() };
      for (const { message_id: id } of messages) {
        const count = (refusals.get(id) ?? 0) + 1;
        refusals.set(id, count);
        if (count >= REFUSALS_MAX) stuck.refusal ??= error;
      }
    },
    newJournal({ servers }, lease, id) {
      waiting.delete(id);
      return new HurriedJournal(servers, lease, id);
    },
  };
}

/**
 * Throws the last refusal, if jobs are still being refused. With many of them, the time of a
 * drain() ends before any has reached REFUSALS_MAX.
 * @param {Stuck} stuck
 */
function throwIfRefused({ lastRefusal }) {
  if (lastRefusal && monotonicMs() < lastRefusal.at + RECENT_MS) throw lastRefusal.error;
}

module.exports = { SLEPT, hurriedMode, hurriedWait, replayer, throwIfRefused, toEvents };
