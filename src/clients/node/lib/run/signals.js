// Stopping the runners of a process at SIGTERM or SIGINT.
'use strict';

const { constants } = require('node:os');
const { startTimer } = require('../time/clock');

// Ctrl-C and systemd signal every process of a group, and npm then passes its own signal on. So the
// same signal within this time is not a second one.
const ECHO_MS = 1000;

/** @type {Set<{ stop(): void }>} Those that the next signal stops. */
const runners = new Set();

/**
 * Stops them all. Once no listener is left, a second signal ends the process.
 * @param {NodeJS.Signals} signal
 */
function onSignal(signal) {
  if (signal) ignoreEcho(signal); // It is missing if a program emits the event itself.
  process.off('SIGTERM', onSignal).off('SIGINT', onSignal);
  for (const runner of runners) runner.stop();
  runners.clear();
}

/** @param {NodeJS.Signals} signal */
function ignoreEcho(signal) {
  const ignore = () => {};
  process.on(signal, ignore);
  startTimer(() => process.off(signal, ignore), ECHO_MS).unref();
}

/** @param {NodeJS.Signals} signal */
function endUnlessHandled(signal) {
  if (process.listenerCount(signal) === 1) process.exit(128 + constants.signals[signal]);
}

/** Lets a signal without a listener end a container's process 1, which would ignore it. */
function endAtSignals() {
  if (process.pid !== 1 || process.listeners('SIGTERM').includes(endUnlessHandled)) return;
  // It comes first, to count the other listeners before they remove themselves.
  process.prependListener('SIGTERM', endUnlessHandled).prependListener('SIGINT', endUnlessHandled);
}

/** @param {{ stop(): void }} runner */
function stopOnSignals(runner) {
  endAtSignals();
  if (runners.size === 0) process.on('SIGTERM', onSignal).on('SIGINT', onSignal);
  runners.add(runner);
}

module.exports = { endAtSignals, stopOnSignals };
