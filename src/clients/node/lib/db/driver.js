// Sending statements in the round trip of the next query: BEGIN before a handler's first, and the ack before COMMIT.
// If one of them fails, the server skips the query.
//
// This works on the wire, below Client.query. Tracing libraries wrap that method, and may copy or rewrite whatever it is given.
'use strict';

/** @typedef {string | { statement: string, values?: string[] }} Statement A text, or the call of a prepared statement. */

const ANSWERS = new Set(['parseComplete', 'dataRow', 'commandComplete']);

class Prelude {
  /** @type {string[] | undefined} The last row that a statement has returned. */
  row;
  /** @type {Statement[] | undefined} The statements that go before the next query. A simple query takes only texts. */
  statements;
  #unanswered = 0;

  /**
   * @param {any} wire The member connection of a pg.Client.
   * @param {() => void} onBegin
   */
  constructor(wire, onBegin) {
    const [query, parse, bind, emit] = ['query', 'parse', 'bind', 'emit'].map((name) =>
      wire[name].bind(wire),
    );
    const preceded =
      (/** @type {(...args: unknown[]) => void} */ send) =>
      (/** @type {unknown[]} */ ...args) => {
        for (const statement of this.#take()) {
          if (typeof statement === 'string') parse({ text: statement });
          bind(typeof statement === 'string' ? {} : statement);
          wire.execute({});
        }
        send(...args);
      };
    wire.query = (/** @type {string} */ text) => query([...this.#take(), text].join(';'));
    wire.parse = preceded(parse);
    wire.bind = preceded(bind); // A named query is parsed only once.

    // The client would take the answers to the prelude for those to its query.
    wire.emit = (/** @type {string} */ event, /** @type {any[]} */ ...args) => {
      if (event === 'errorMessage') this.#unanswered = 0;
      if (this.#unanswered === 0 || !ANSWERS.has(event)) return emit(event, ...args);
      if (event === 'dataRow') this.row = args[0].fields;
      if (event === 'commandComplete' && --this.#unanswered === 0) onBegin();
      return true;
    };
  }

  #take() {
    const { statements = [] } = this;
    this.statements = undefined;
    this.#unanswered += statements.length;
    return statements;
  }
}

module.exports = { Prelude };
