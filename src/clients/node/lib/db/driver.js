// Every private part of node-postgres that the package uses. doc/drivers.md says why.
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
 * Makes a client send one query at a time, whatever its config says. The Prelude relies on that.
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
 * @param {(status: string) => void} listeners.onReady The server waits for the next query.
 */
function followProtocol(client, { onTag, onError, onReady }) {
  const wire = inside(client).connection;
  wire.on('commandComplete', (/** @type {{ text: string }} */ { text }) => onTag(text));
  wire.on('errorMessage', onError);
  wire.on('readyForQuery', (/** @type {{ status: string }} */ { status }) => onReady(status));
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

/**
 * A text, or the call of a prepared statement.
 * @typedef {string | { statement: string, values?: (string | null)[] }} Statement
 */

const REPLIES = new Set(['parseComplete', 'dataRow', 'commandComplete']);

/**
 * Sends statements in the round trip of the next query: BEGIN before a handler's first, and the ack
 * before COMMIT. If one of them fails, the server skips the query.
 *
 * This works on the wire, below Client.query. Tracing libraries wrap that method, and may copy or
 * rewrite whatever it is given.
 */
class Prelude {
  /** @type {Statement[] | undefined} For the next query. A simple query takes only texts. */
  statements;
  /** @type {string[] | undefined} The last row that one of the statements has returned. */
  row;
  /** The number of statements that are sent, and whose replies are still to come. */
  #unanswered = 0;

  /**
   * @param {Client} client
   * @param {() => void} onDone Is called when the last of the statements has succeeded.
   */
  constructor(client, onDone) {
    const wire = inside(client).connection;
    this.#precedeSimpleQueries(wire);
    this.#precedeExtendedQueries(wire);
    this.#hideReplies(wire, onDone);
  }

  /**
   * A query without parameters is one text, and the statements are put in front of it.
   * @param {any} wire
   */
  #precedeSimpleQueries(wire) {
    const query = wire.query.bind(wire);
    wire.query = (/** @type {string} */ text) => query([...this.#take(), text].join(';'));
  }

  /**
   * Makes the waiting statements go out ahead of the next query of the extended protocol. Such a
   * query begins with the message Parse, or with Bind if it was prepared before, so both are
   * wrapped. #take() hands the statements out only once.
   * @param {any} wire
   */
  #precedeExtendedQueries(wire) {
    const parse = wire.parse.bind(wire);
    const bind = wire.bind.bind(wire);
    const sendStatements = () => {
      for (const statement of this.#take()) {
        if (typeof statement === 'string') {
          parse({ text: statement });
          bind({});
        } else {
          bind(statement);
        }
        wire.execute({});
      }
    };
    wire.parse = (/** @type {unknown[]} */ ...args) => {
      sendStatements();
      parse(...args);
    };
    wire.bind = (/** @type {unknown[]} */ ...args) => {
      sendStatements();
      bind(...args);
    };
  }

  /**
   * Hides the server's replies to the prelude's statements from pg, which would take them for the
   * result of the query that follows. Calls onDone when the last statement has succeeded.
   * @param {any} wire
   * @param {() => void} onDone
   */
  #hideReplies(wire, onDone) {
    const emit = wire.emit.bind(wire);
    wire.emit = (/** @type {string} */ event, /** @type {any[]} */ ...args) => {
      if (event === 'errorMessage') this.#unanswered = 0; // The server skips the rest.
      if (this.#unanswered === 0 || !REPLIES.has(event)) return emit(event, ...args);
      if (event === 'dataRow') this.row = args[0].fields;
      if (event === 'commandComplete') this.#unanswered--;
      if (this.#unanswered === 0) onDone();
      return true;
    };
  }

  /** Returns the statements that are to be sent now, and begins to wait for their replies. */
  #take() {
    const { statements = [] } = this;
    this.statements = undefined;
    this.#unanswered += statements.length;
    return statements;
  }
}

module.exports = {
  Prelude,
  backendKey,
  failSubmittable,
  followProtocol,
  isReady,
  refuseNativeClient,
  sendForText,
  setFallbackName,
  socketOf,
  turnOffPipeline,
};
