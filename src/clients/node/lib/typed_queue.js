// A queue that is defined once, so that a type checker knows its payloads everywhere.
'use strict';

const { push, pushBatch } = require('./producer');
const { toQueueOptions } = require('./rules/queue_options');
const { refuseUnknown, withOptionsAt } = require('./rules/option_names');
const { checkCount } = require('./rules/settings');
const { checkQueue } = require('./steering');

/** @type {typeof import('..').defineQueue} */
const defineQueue = (given, { payload: parser, options = {}, ...unknown } = {}) => {
  refuseUnknown(unknown);
  const name = checkQueue(given);
  toQueueOptions(options); // A mistake shows here, and not only at the start of a runner.

  /** @type {(handler: unknown, own?: object) => any} */
  const bind = (handler, own) => ({
    queue: name,
    handling: { payload: parser, create: options, ...own, handler },
  });
  /** @type {Pick<import('..').Queue<any>, 'push' | 'pushBatch'>} */
  const pushes = {
    push: (db, payload, pushOptions) => push(db, queue, payload, pushOptions),
    pushBatch: (db, payloads, pushOptions) => pushBatch(db, queue, payloads, pushOptions),
  };
  /** @type {import('..').Queue<any>} */
  const queue = {
    name,
    options,
    push: withOptionsAt(2, pushes.push),
    pushBatch: withOptionsAt(2, pushes.pushBatch),
    schedule: (schedule) => ({ ...schedule, queue }),
    handler: bind,
    batchHandler(handler, own) {
      checkCount('batch', own?.batch);
      return bind(handler, own);
    },
  };
  return queue;
};

module.exports = { defineQueue };
