// For an application's test: jobs whose sleeps are skipped, and whose events are given.
'use strict';

const { Journal } = require('../db/journal');
const { encode } = require('../db/results');
const { RUNNER_MODE } = require('../run/mode');

/** @typedef {import('../db/journal').Entry} Entry */
/** @typedef {Map<string, string>} Events The JSON of each event's payload, by its name. */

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
 * Returns how a wait ends whose event nobody has sent. Without a timeout, it goes on.
 * @param {Events} events
 * @param {string} name
 * @param {string | undefined} timeout
 * @returns {Entry}
 */
function hurriedWait(events, name, timeout) {
  const result = events.get(name) ?? null;
  if (result !== null) return { state: 'done', result };
  return { state: timeout === undefined ? 'waiting' : 'timed out', result };
}

/**
 * Returns the mode of drain().
 * @param {Events} events
 * @param {Set<string>} waiting Gets the jobs whose last call has ended in a wait without a timeout.
 * @returns {import('../run/mode').Mode}
 */
function hurriedMode(events, waiting) {
  /** The server still sees each sleep and wait, so that it checks their arguments. */
  class HurriedJournal extends Journal {
    /** @type {Journal['sleep']} */
    async sleep(transaction, name, until) {
      await super.sleep(transaction, name, until);
      return SLEPT;
    }

    /** @type {Journal['waitFor']} */
    async waitFor(transaction, name, timeout) {
      const stored = await super.waitFor(transaction, name, timeout);
      if (stored.state !== 'waiting') return stored;
      const entry = hurriedWait(events, name, timeout);
      if (entry.state === 'waiting') waiting.add(this.id);
      return entry;
    }
  }
  return {
    ...RUNNER_MODE,
    newJournal({ servers }, lease, id) {
      waiting.delete(id);
      return new HurriedJournal(servers, lease, id);
    },
  };
}

module.exports = { SLEPT, hurriedMode, hurriedWait, toEvents };
