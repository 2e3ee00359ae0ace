// Stopping the runners of a process at SIGTERM or SIGINT.
'use strict';

/** @type {Set<{ stop(): void }>} Those that the next signal stops. */
const runners = new Set();

/** Stops them all. Without a listener, the next signal then ends the process. */
function onSignal() {
  process.off('SIGTERM', onSignal).off('SIGINT', onSignal);
  for (const runner of runners) runner.stop();
  runners.clear();
}

/** @param {{ stop(): void }} runner */
function stopOnSignals(runner) {
  if (runners.size === 0) process.on('SIGTERM', onSignal).on('SIGINT', onSignal);
  runners.add(runner);
}

module.exports = { stopOnSignals };
