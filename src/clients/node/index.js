// Producers and workers for qlog, on node-postgres. index.d.ts describes the arguments.
'use strict';

const { Reject, Snooze } = require('./lib/rules/errors');
const { flowCancel, flowMembers, flowOpen, flowStatus, flowWait } = require('./lib/flows');
const { jobStatus, jobWait } = require('./lib/outcomes');
const { push, pushBatch } = require('./lib/producer');
const { Runner } = require('./lib/runner');
const { assertPushed } = require('./lib/testing');
const { Worker } = require('./lib/legacy/worker');

module.exports = {
  Runner,
  Worker,
  Reject,
  Snooze,
  push,
  pushBatch,
  assertPushed,
  jobStatus,
  jobWait,
  flowOpen,
  flowMembers,
  flowStatus,
  flowWait,
  flowCancel,
};
