// For node --require: with QLOG_VERSIONS=oldest, a package such as knex-oldest takes the place of
// knex in the tests and in qlog-pg.
'use strict';

const Module = require('node:module');

const { require: load } = Module.prototype;
const ALIASED = {
  oldest: /^(drizzle-orm|knex|kysely|sequelize|typeorm)(?=\/|$)/,
  newest: /^(drizzle-orm)(?=\/|$)/,
}[process.env.QLOG_VERSIONS];

Module.prototype.require = function requireAlias(name) {
  return load.call(this, name.replace(ALIASED, `$1-${process.env.QLOG_VERSIONS}`));
};

// The oldest Drizzle would turn off the parsing of times for the whole process, and so for the
// tests' own queries.
require('pg').types.setTypeParser = () => {};
