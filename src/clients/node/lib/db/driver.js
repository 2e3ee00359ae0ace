// The private parts of node-postgres that the package uses, with wire.js. doc/drivers.md says why.
'use strict';

const pg = require('pg');

/** @typedef {import('pg').Client} Client */

/** The runner's own results are text, whatever parsers the application has set. */
const AS_TEXT = { getTypeParser: () => (/** @type {string} */ text) => text };

/** @type {(client: unknown) => any} Gives access to the members that pg does not declare. */
const inside = (client) => client;

/** Throws if pg.Client is that of pg-native, which has none of these parts. */
function refuseNativeClient() {
  if (inside(new pg.Client()).connection) return;
  throw new Error(
    'a runner needs the JavaScript client of pg, not pg-native; unset NODE_PG_FORCE_NATIVE, ' +
      "and use require('pg').native for the application's own connections",
  );
}

/**
 * @param {Client} client
 * @returns {import('node:net').Socket}
 */
function socketOf(client) {
  return inside(client).connection.stream;
}

/**
 * Has the server answered everything that the client has sent?
 * @param {Client} client
 */
function isReady(client) {
  return Boolean(inside(client).readyForQuery);
}

/**
 * Returns what the server or the pooler has sent at the login, and wants in a cancel request.
 * @param {Client} client
 * @returns {{ processID: number, secretKey: number }}
 */
function backendKey(client) {
  const { processID, secretKey } = inside(client);
  return { processID, secretKey };
}

/**
 * Names a client that has yet to connect, unless the application has named it.
 * @param {Client} client
 * @param {string} name
 */
function setFallbackName(client, name) {
  inside(client).connectionParameters.fallback_application_name ||= name;
}

/**
 * Makes a client send one query at a time, whatever its config says. The Wire relies on that.
 * @param {Client} client
 */
function turnOffPipeline(client) {
  inside(client).pipeline = false;
}

/**
 * Sends a query whose values come as text, even if the client's config asks for binary results.
 * @template T
 * @param {Client} client
 * @param {(types: typeof AS_TEXT) => T} send Passes the types to Client.query.
 */
function sendForText(client, send) {
  const { binary } = inside(client);
  inside(client).binary = false;
  const result = send(AS_TEXT);
  inside(client).binary = binary;
  return result;
}

/**
 * Follows the messages of the server. Most versions of pg keep them to themselves.
 * @param {Client} client
 * @param {object} listeners
 * @param {(tag: string) => void} listeners.onTag A statement has succeeded.
 * @param {(error: Error) => void} listeners.onError A statement has failed.
 * @param {(state: string) => void} listeners.onJobState The server reports qlog.job_state.
 * @param {(status: string) => void} listeners.onReady The server waits for the next query.
 */
function followProtocol(client, { onTag, onError, onJobState, onReady }) {
  const wire = inside(client).connection;
  wire.on('commandComplete', (/** @type {{ text: string }} */ { text }) => onTag(text));
  wire.on('errorMessage', onError);
  wire.on('parameterStatus', (/** @type {any} */ { parameterName, parameterValue }) => {
    if (parameterName === 'qlog.job_state') onJobState(parameterValue);
  });
  wire.on('readyForQuery', (/** @type {{ status: string }} */ { status }) => onReady(status));
}

/**
 * Returns what writes and reads the messages of the protocol, for the class Wire.
 * @param {Client} client
 * @returns {any}
 */
function wireOf(client) {
  return inside(client).connection;
}

/**
 * Tells a cursor or a stream of an error, as a client would.
 * @param {unknown} submittable
 * @param {unknown} error
 * @param {Client | undefined} client
 */
function failSubmittable(submittable, error, client) {
  inside(submittable).handleError(error, inside(client)?.connection);
}

module.exports = {
  backendKey,
  failSubmittable,
  followProtocol,
  isReady,
  refuseNativeClient,
  sendForText,
  setFallbackName,
  socketOf,
  turnOffPipeline,
  wireOf,
};
