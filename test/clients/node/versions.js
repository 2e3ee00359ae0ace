// For node --require: with QLOG_VERSIONS=oldest, a package such as knex-oldest takes the place of knex in the tests and in qlog-pg.
'use strict';

const Module = require('node:module');

const { require: load } = Module.prototype;
const ALIASED = { oldest: /^(drizzle-orm|knex|kysely)(?=\/|$)/, newest: /^(drizzle-orm|kysely|typeorm)(?=\/|$)/ }[process.env.QLOG_VERSIONS];

Module.prototype.require = function requireAlias(name) {
  return load.call(this, name.replace(ALIASED, `$1-${process.env.QLOG_VERSIONS}`));
};
