// The argument `queue` of a function, which is a name or a typed queue.
'use strict';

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

module.exports = { isTypedQueue, nameOf };
