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
 * Tells a cursor or a stream of an error, as a client would.
 * @param {unknown} submittable
 * @param {unknown} error
 * @param {Client | undefined} client
 */
function failSubmittable(submittable, error, client) {
  inside(submittable).handleError(error, inside(client)?.connection);
}

/**
 * A statement of the runner. On a direct connection it is prepared under its name.
 * @typedef {{ name: string, sql: string, values?: (string | null)[] }} Prepared
 */

/**
 * How the server has answered a series of statements.
 * @typedef {object} Reply
 * @property {(string | null)[][]} rows Of all statements.
 * @property {Error} [error] The server has skipped the statements after the one that failed.
 * @property {string} [status] Of the transaction. It is missing if the connection has ended.
 */

const PRELUDE_REPLIES = new Set(['parseComplete', 'dataRow', 'commandComplete']);

/**
 * Writes the runner's statements beside the queries of pg, and hides their replies from pg, which
 * would take them for those of its own query.
 *
 * This works below Client.query. Tracing libraries wrap that method, and may copy or rewrite
 * whatever it is given. And pg would not send a query before the one ahead has been answered.
 */
class Wire {
  /** @type {string[] | undefined} Precede the next query, which is skipped if one of them fails. */
  prelude;
  /** The number of a prelude's statements whose replies are still to come. */
  #unanswered = 0;
  /** @type {{ reply: Reply, onReply: (reply: Reply) => void } | undefined} */
  #series;
  #wire;
  #parse;
  #bind;

  /**
   * @param {Client} client
   * @param {() => void} onPrelude Is called when all statements of a prelude have succeeded.
   */
  constructor(client, onPrelude) {
    const wire = inside(client).connection;
    const query = wire.query.bind(wire);
    const emit = wire.emit.bind(wire);
    this.#wire = wire;
    this.#parse = wire.parse.bind(wire);
    this.#bind = wire.bind.bind(wire);

    // A query without parameters is one text. Any other begins with the message Parse, or with Bind
    // if it was prepared before.
    wire.query = (/** @type {string} */ text) => query([...this.#takePrelude(), text].join(';'));
    wire.parse = this.#afterPrelude(this.#parse);
    wire.bind = this.#afterPrelude(this.#bind);
    wire.emit = (/** @type {string} */ event, /** @type {any[]} */ ...args) => {
      if (this.#series) return this.#hearSeries(event, args[0], () => emit(event, ...args));
      if (event === 'errorMessage') this.#unanswered = 0; // The server skips the rest.
      if (this.#unanswered === 0 || !PRELUDE_REPLIES.has(event)) return emit(event, ...args);
      if (event === 'commandComplete' && --this.#unanswered === 0) onPrelude();
      return true;
    };
  }

  /**
   * Prepares a statement. It replaces any other of that name.
   * @param {string} name
   * @param {string} text
   */
  prepare(name, text) {
    if (name) this.#wire.close({ type: 'S', name });
    this.#parse({ name, text });
  }

  /**
   * Runs a prepared statement.
   * @param {string} statement
   * @param {Prepared['values']} [values]
   */
  execute(statement, values) {
    this.#bind({ statement, values });
    this.#wire.execute();
  }

  /**
   * Ends a series of statements, which began when pg had no query under way. Its next may follow at
   * once.
   * @param {(reply: Reply) => void} onReply
   */
  endSeries(onReply) {
    this.#series = { reply: { rows: [] }, onReply };
    this.#wire.sync();
  }

  /**
   * Takes a message that answers the series, and passes any other on, such as a notice.
   * @param {string} event
   * @param {any} message
   * @param {() => void} passOn
   */
  #hearSeries(event, message, passOn) {
    const { reply, onReply } = inside(this.#series);
    if (event === 'dataRow') reply.rows.push(message.fields);
    else if (event === 'errorMessage') reply.error ??= message;
    else if (event === 'readyForQuery') reply.status = message.status;
    else if (!PRELUDE_REPLIES.has(event)) passOn();

    const isLost = event === 'error' || event === 'end';
    if (isLost) reply.error ??= message ?? new Error('Connection terminated unexpectedly');
    if (isLost || reply.status) {
      this.#series = undefined;
      onReply(reply);
    }
    return true;
  }

  /** @param {(...args: unknown[]) => void} write Writes the first message of a query. */
  #afterPrelude(write) {
    return (/** @type {unknown[]} */ ...args) => {
      for (const text of this.#takePrelude()) {
        this.prepare('', text);
        this.execute('');
      }
      write(...args);
    };
  }

  /** Hands the prelude out once, and begins to wait for its replies. */
  #takePrelude() {
    const { prelude = [] } = this;
    this.prelude = undefined;
    this.#unanswered += prelude.length;
    return prelude;
  }
}

module.exports = {
  Wire,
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
