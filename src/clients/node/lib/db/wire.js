// Writing the runner's statements beside the queries of pg, and hiding their replies from pg, which
// would take them for those of its own query.
//
// This works below Client.query. Tracing libraries wrap that method, and may copy or rewrite
// whatever it is given. And pg would not send a query before the one ahead has been answered.
'use strict';

/**
 * A statement of the runner. One with a name is prepared once on a direct connection.
 * @typedef {object} Statement
 * @property {string} sql
 * @property {string} [name]
 * @property {(string | Buffer | null)[]} [values]
 * @property {boolean} [isOnlyPrepared] It is prepared anew, and not run.
 * @property {(sql: string) => string} [qualify] Puts the schemas into sql, when that is prepared.
 */

/**
 * How the server has answered a series of statements.
 * @typedef {object} Reply
 * @property {(string | null)[][]} rows Of all statements.
 * @property {Error} [error] The server has skipped the statements after the one that failed.
 * @property {string} [status] Of the transaction. It is missing if the connection has ended.
 */

const HIDDEN = new Set(['parseComplete', 'dataRow', 'commandComplete']);
const DROPS_PREPARED = /^(?:DEALLOCATE|DISCARD ALL)/;
const EXECUTE = Buffer.from('E\0\0\0\x09\0\0\0\0\0'); // the unnamed portal, for all its rows

/**
 * Returns the part of Bind that says which values are binary. Without any formats, none is.
 * @param {(string | Buffer | null)[]} values Fewer than 128, so that their count is one byte.
 */
function formatsOf(values) {
  if (!values.some(Buffer.isBuffer)) return '\0\0';
  const formats = values.map((value) => (Buffer.isBuffer(value) ? '\0\x01' : '\0\0'));
  return `\0${String.fromCharCode(values.length)}${formats.join('')}`;
}

/**
 * Returns the messages Bind and Execute, with all values but Buffers as text. pg would take two
 * buffers, which cannot be kept for the next job.
 * @param {string} name
 * @param {(string | Buffer | null)[]} values
 */
function encodeCall(name, values) {
  const head = `B\0\0\0\0\0${name}\0${formatsOf(values)}`; // It has no length yet, and no portal.
  let size = head.length + 4; // The values are counted before, and the formats of results after.
  for (const value of values) size += 4 + Buffer.byteLength(value ?? '');
  const buffer = Buffer.allocUnsafe(size + EXECUTE.length);
  let offset = buffer.writeInt16BE(values.length, buffer.write(head));
  for (const value of values) {
    const start = offset + 4;
    const length =
      typeof value === 'string' ? buffer.write(value, start) : value?.copy(buffer, start);
    offset = buffer.writeInt32BE(length ?? -1, offset) + (length ?? 0);
  }
  buffer.set(EXECUTE, buffer.writeInt16BE(0, offset));
  buffer.writeInt32BE(size - 1, 1);
  return buffer;
}

class Wire {
  /** @type {Statement[] | undefined} Precede the next query, which is skipped if one fails. */
  prelude;
  /** @type {Map<string, Buffer>} For each prepared statement, its call without values. */
  prepared = new Map();
  /** The number of a prelude's statements whose replies are still to come. */
  #unanswered = 0;
  /** @type {{ reply: Reply, end: () => void } | undefined} */
  #series;
  #client;
  #wire;
  #parse;

  /** @param {import('./connection').Connection} client */
  constructor(client) {
    /** @type {any} It writes and reads the messages of the protocol. */
    const wire = client.connection;
    const query = wire.query.bind(wire);
    const emit = wire.emit.bind(wire);
    this.#client = client;
    this.#wire = wire;
    this.#parse = wire.parse.bind(wire);

    // A query without parameters is one text. Any other begins with the message Parse, or with Bind
    // if it was prepared before.
    wire.query = (/** @type {string} */ text) =>
      query([...this.#takePrelude().map(({ sql }) => sql), text].join(';'));
    wire.parse = this.#afterPrelude(this.#parse);
    wire.bind = this.#afterPrelude(wire.bind.bind(wire));
    wire.emit = (/** @type {string} */ event, /** @type {any[]} */ ...args) => {
      if (this.#series) return this.#hearSeries(event, args, emit);
      if (event === 'errorMessage') this.#unanswered = 0; // The server skips the rest.
      if (event === 'commandComplete' && DROPS_PREPARED.test(args[0].text)) this.prepared.clear();
      if (this.#unanswered === 0 || !HIDDEN.has(event)) return emit(event, ...args);
      if (event === 'commandComplete' && --this.#unanswered === 0) client.trace.status = 'T';
      return true;
    };
  }

  /**
   * Writes a statement, and before it its preparation if that is needed.
   * @param {Statement} statement
   */
  #write({ sql, name: wanted = '', values, qualify, isOnlyPrepared }) {
    const name = this.#client.isDirect ? wanted : ''; // A pooler may not keep a statement.
    let call = this.prepared.get(name);
    if (!call || isOnlyPrepared) {
      call = encodeCall(name, []);
      if (name) {
        this.#wire.close({ type: 'S', name }); // The server may still have it.
        this.prepared.set(name, call);
      }
      this.#parse({ name, text: this.#client.comment + (qualify?.(sql) ?? sql) });
    }
    const { stream } = this.#wire;
    if (isOnlyPrepared || !stream.writable) return;
    stream.write(values ? encodeCall(name, values) : call);
  }

  /**
   * Sends statements while pg has no query under way. Its next may follow at once.
   * @param {Statement[]} statements
   * @param {(status: Reply['status']) => void} onEnd Is called before any later message is read.
   * @returns {Promise<Reply>}
   */
  sendSeries(statements, onEnd) {
    this.prelude = undefined; // It is left over if pg has refused its query.
    for (const statement of statements) this.#write(statement);
    this.#wire.sync();
    return new Promise((resolve) => {
      /** @type {Reply} */
      const reply = { rows: [] };
      const end = () => {
        this.#series = undefined;
        if (reply.error) this.prepared.clear(); // The server may have skipped their preparation.
        onEnd(reply.status);
        resolve(reply);
      };
      this.#series = { reply, end };
    });
  }

  /**
   * Takes a message that answers the series, and passes any other on, such as a notice.
   * @param {string} event
   * @param {any[]} args
   * @param {(...args: unknown[]) => void} passOn
   */
  #hearSeries(event, args, passOn) {
    const { reply, end } = /** @type {any} */ (this.#series);
    const [message] = args;
    if (event === 'dataRow') reply.rows.push(message.fields);
    else if (event === 'errorMessage') reply.error ??= message;
    else if (event === 'readyForQuery') reply.status = message.status;
    else if (!HIDDEN.has(event)) passOn(event, ...args);

    const isLost = event === 'error' || event === 'end';
    if (isLost) reply.error ??= message ?? new Error('Connection terminated unexpectedly');
    if (isLost || reply.status) end();
    return true;
  }

  /** @param {(...args: unknown[]) => void} write Writes the first message of a query. */
  #afterPrelude(write) {
    return (/** @type {unknown[]} */ ...args) => {
      for (const statement of this.#takePrelude()) this.#write(statement);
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

module.exports = { Wire };
