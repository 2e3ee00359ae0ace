// Sending BEGIN in the round trip of a handler's first query. If the BEGIN fails, the server skips the query.
//
// This works on the wire, below Client.query. Tracing libraries wrap that method, and may copy or rewrite whatever it is given.
'use strict';

class Prelude {
  /** @type {string[] | undefined} The statements that go before the next query. */
  statements;
  #unanswered = 0;

  /**
   * @param {any} wire The member connection of a pg.Client.
   * @param {() => void} onBegin
   */
  constructor(wire, onBegin) {
    const [query, parse, bind, emit] = ['query', 'parse', 'bind', 'emit'].map((name) => wire[name].bind(wire));
    const preceded = (/** @type {(...args: unknown[]) => void} */ send) => (/** @type {unknown[]} */ ...args) => {
      for (const text of this.#take()) {
        parse({ text });
        bind({});
        wire.execute({});
      }
      send(...args);
    };
    wire.query = (/** @type {string} */ text) => query([...this.#take(), text].join(';'));
    wire.parse = preceded(parse);
    wire.bind = preceded(bind); // A named query is parsed only once.

    // The client would take the answers to the prelude for those to its query.
    wire.emit = (/** @type {string} */ event, /** @type {unknown[]} */ ...args) => {
      if (event === 'errorMessage') this.#unanswered = 0;
      if (this.#unanswered === 0 || (event !== 'parseComplete' && event !== 'commandComplete')) return emit(event, ...args);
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
