// Traces and metrics through OpenTelemetry. telemetry.d.ts describes the arguments.
'use strict';

const { instrument, uninstrument } = require('./lib/telemetry');

module.exports = { instrument, uninstrument };
