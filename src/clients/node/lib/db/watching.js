// The switch of telemetry. instrument() in telemetry.js sets it for the whole process, so that no
// other file loads OpenTelemetry.
'use strict';

/** @type {{ telemetry: import('../telemetry').Telemetry | undefined }} */
const watching = { telemetry: undefined };

/**
 * Calls the driver for the runner's own purposes, of which its instrumentation makes no span.
 * @template T
 * @param {() => T} action
 */
function untraced(action) {
  return watching.telemetry ? watching.telemetry.untraced(action) : action();
}

module.exports = { untraced, watching };
