// The options of a queue, which applications write in camel case. The server checks them.
'use strict';

const { toInterval } = require('../time/durations');

const DURATIONS = [
  'lease',
  'retry_delay',
  'retry_delay_max',
  'dedup_window',
  'retention',
  'consumed_retention',
  'delay',
  'partition_idle',
  'rate_period',
  'partition_rate_period',
];

/**
 * Returns the options under their names in SQL. Those that are undefined are left out.
 * @param {unknown} options
 * @returns {Record<string, unknown>}
 */
function toQueueOptions(options) {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    throw new TypeError(`the options of a queue must be an object, not ${String(options)}`);
  }
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  return Object.fromEntries(
    given.map(([name, value]) => {
      // JSON would turn it into null, which resets the option.
      if (typeof value === 'number' && !Number.isFinite(value)) {
        throw new TypeError(`the option ${name} cannot be ${value}`);
      }
      const sqlName = name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
      return [sqlName, DURATIONS.includes(sqlName) ? toInterval(name, value) : value];
    }),
  );
}

/**
 * Returns the options for a new queue, where null, the default, needs no mention.
 * @param {Record<string, unknown>} options
 */
function withoutDefaults(options) {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== null));
}

module.exports = { toQueueOptions, withoutDefaults };
