// Letting a handler pass a payload with BigInts to a query. pg sends an object as JSON, but fails
// on a BigInt in it.
'use strict';

const { types } = require('node:util');
const { stringify } = require('./json');

/**
 * Is this a value that pg would send as JSON, or an array that may hold one?
 * @param {any} value
 */
function mayBeJson(value) {
  if (typeof value !== 'object' || value === null) return false;
  const hasOwnForm =
    ArrayBuffer.isView(value) || types.isDate(value) || typeof value.toPostgres === 'function';
  return !hasOwnForm;
}

/**
 * Returns the JSON of an object, and any other parameter as it is.
 * @param {unknown} value
 * @returns {unknown}
 */
function toParameter(value) {
  if (!mayBeJson(value)) return value;
  if (Array.isArray(value)) return value.map(toParameter); // pg makes an array of SQL of it.
  try {
    return stringify(value);
  } catch {
    return value; // pg will fail too, and report that as for any query.
  }
}

/**
 * Returns the arguments for Client.query, with the objects among the parameters as JSON.
 * @param {any} config A text, or an object that may have the values.
 * @param {unknown} values
 * @returns {[config: any, values: any]}
 */
function withJsonParameters(config, values) {
  const parameters = values ?? config?.values;
  if (!Array.isArray(parameters) || !parameters.some(mayBeJson)) return [config, values];
  const converted = parameters.map(toParameter);
  if (typeof config === 'string') return [config, converted];

  // The handler's object must not change. Its members may be inherited, and its text a getter.
  /** @type {Record<string, unknown>} */
  const copy = { text: config.text };
  for (const key in config) copy[key] = config[key];
  return [{ ...copy, values: converted }, undefined];
}

module.exports = { withJsonParameters };
