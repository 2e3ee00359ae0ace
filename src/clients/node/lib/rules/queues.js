// The argument `queue` of a function, which is a name or a typed queue.
'use strict';

const { toQueueOptions, withoutDefaults } = require('./queue_options');

/**
 * @param {any} queue
 * @returns {queue is import('../..').Queue<any>}
 */
function isTypedQueue(queue) {
  return typeof queue?.name === 'string' && typeof queue.pushBatch === 'function';
}

/**
 * Returns the name of a queue. Refuses an object whose JSON would become the name.
 * @param {any} queue
 * @returns {string}
 */
function nameOf(queue) {
  if (Object(queue) !== queue) return queue; // A number is a name too.
  if (isTypedQueue(queue)) return queue.name;

  // pg takes these two as texts, and ORMs take an object of a class with its own toString().
  if (Buffer.isBuffer(queue) || typeof queue.toPostgres === 'function') return queue;
  const builtIns = [Object, Array, Date, Function].map(({ prototype }) => prototype.toString);
  if (typeof queue.toString === 'function' && !builtIns.includes(queue.toString)) {
    return String(queue);
  }
  throw new TypeError('a queue must be a name or come from defineQueue(), not any other object');
}

/**
 * Returns the JSON for queue_declare(), or null if a push needs no such call.
 * @param {unknown} queue
 */
function declaredOptions(queue) {
  if (!isTypedQueue(queue)) return null;
  const options = JSON.stringify(withoutDefaults(toQueueOptions(queue.options)));
  return options === '{}' ? null : options;
}

module.exports = { declaredOptions, isTypedQueue, nameOf };
