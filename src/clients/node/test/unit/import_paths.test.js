// Each path from which a release let a public name be imported still gives it.
'use strict';

const assert = require('node:assert/strict');
const { existsSync } = require('node:fs');
const { test } = require('node:test');
const qlog = require('../..');

const RELEASED = {
  errors: ['Reject', 'Snooze'],
  flows: ['flowOpen', 'flowMembers', 'flowCancel'],
  outcomes: ['jobStatus', 'jobWait'],
  producer: ['push', 'pushBatch'],
  runner: ['Runner'],
  testing: ['assertPushed'],
  worker: ['Worker'],
};

for (const [path, names] of Object.entries(RELEASED)) {
  test(`lib/${path}`, async () => {
    const imported = await import(`../../lib/${path}.js`);
    for (const name of names) {
      assert.equal(typeof qlog[name], 'function');
      assert.equal(require(`../../lib/${path}`)[name], qlog[name]);
      assert.equal(imported[name], qlog[name]);
      assert.equal(require(`qlog-pg/lib/${path}`)[name], qlog[name]);
      assert.equal((await import(`qlog-pg/lib/${path}.js`))[name], qlog[name]);
    }
  });
}

test('the files at the top', () => {
  for (const path of ['', '/index', '/index.js']) assert.equal(require(`qlog-pg${path}`), qlog);
  assert.equal(require('qlog-pg/package.json'), require('qlog-pg/package'));
});

test('lib/command.js', () => {
  assert(existsSync(`${__dirname}/../../lib/command.js`));
});
