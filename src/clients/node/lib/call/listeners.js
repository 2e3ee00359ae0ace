// Keeping the errors of a handler's listeners for job.signal from ending the process.
'use strict';

/**
 * Returns a controller whose listeners may throw or reject, as one does that uses job.db after a
 * cancel. Node.js would make an uncaught exception of that.
 * @param {import('../rules/settings').Log} log
 */
function newForgivingController(log) {
  const controller = new AbortController();
  const { signal } = controller;
  /** @type {WeakMap<object, (event: Event) => Promise<void>>} */
  const wrappers = new WeakMap();

  /** @param {any} listener A function, or an object with handleEvent(). */
  function wrapped(listener) {
    if (Object(listener) !== listener) return listener;
    const wrapper = async (/** @type {Event} */ event) => {
      try {
        await (listener.handleEvent ? listener.handleEvent(event) : listener.call(signal, event));
      } catch (error) {
        log('a listener for the abort of a job has failed:', error);
      }
    };
    if (!wrappers.has(listener)) wrappers.set(listener, wrapper);
    return wrappers.get(listener);
  }

  for (const name of /** @type {const} */ (['addEventListener', 'removeEventListener'])) {
    const method = signal[name];
    /** @type {(type: string, listener: unknown, options?: any) => void} */
    const value = (type, listener, options) =>
      method.call(signal, type, wrapped(listener), options);
    Object.defineProperty(signal, name, { value, writable: true, configurable: true });
  }
  return controller;
}

module.exports = { newForgivingController };
