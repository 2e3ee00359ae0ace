// The errors that a handler may throw. Released programs may import them from this path.
'use strict';

const { Reject, Snooze } = require('./rules/errors');

module.exports = { Reject, Snooze };
