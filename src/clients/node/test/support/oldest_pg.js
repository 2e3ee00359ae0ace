// For node --require: in the run without a pooler, or with QLOG_VERSIONS=oldest, the
// oldest driver that the package declares takes the place of pg.
'use strict';

const assert = require('node:assert/strict');

if (process.env.PGDATABASE === 'direct' || process.env.QLOG_VERSIONS === 'oldest') {
  assert.equal(
    `^${require('pg-oldest/package.json').version}`,
    require('../../package.json').peerDependencies.pg,
  );
  require('pg-oldest');
  require.cache[require.resolve('pg')] = require.cache[require.resolve('pg-oldest')];
}
