// Which settings the SQL of a handler touches, and which of them are read and put back.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { SessionChanges } = require('../../lib/db/session');
const { touchesOf } = require('../../lib/db/touches');

/** Local touches are in parentheses, and a name that is not known is a question mark. */
const CASES = [
  ['UPDATE t SET a = 1', ''],
  ['ALTER ROLE app SET work_mem = 64; ALTER TABLE t RESET (fillfactor)', ''],
  ["SELECT '; SET a = 1', $$; RESET b$$ -- ; SET c = 1", ''],
  ['SET TRANSACTION READ WRITE; SET CONSTRAINTS ALL DEFERRED', ''],
  ['SET transaction_read_only = on', ''],
  ['/* why */ set Work_Mem=64;RESET lock_timeout', 'work_mem lock_timeout'],
  ['SET SESSION "App".tenant TO 7; SET LOCAL\napp.user = 8', 'app.tenant (app.user)'],
  ["SET TIME ZONE 'UTC'; SET SCHEMA 'a'; SET NAMES 'utf8'", 'timezone search_path client_encoding'],
  ["SET ROLE 'tenant'; SET LOCAL ROLE tenant; RESET ROLE", 'role (role) role'],
  ['SET SESSION AUTHORIZATION app', 'session_authorization role'],
  ['SET SESSION SESSION AUTHORIZATION DEFAULT', 'session_authorization role'],
  ['SET local.a = 1; SET session_replication_role = replica', 'local.a session_replication_role'],
  ['RESET ALL', '?'],
  ['DO $$ BEGIN SET a = 1; END $$', '?'],
  ['DO $$ BEGIN UPDATE t SET a = 1; SET LOCAL b = 1; END $$', ''],
  [
    "SELECT set_config('a.b', f(1, ARRAY[2, 3], ')'), true), set_config('c.d', '', false)",
    '(a.b) c.d',
  ],
  ['SELECT pg_catalog.set_config($1::text, $2, $3), set_config($2, $1, $4)', '(a.b) c.d'],
  ['SELECT set_config(key, value, false) FROM json_each_text($1)', '?'],
  ["SELECT set_config('a.' || $1, '', TRUE), set_config('a.b', '', 1 > 0)", '(?) a.b'],
  ["DO $$ BEGIN PERFORM set_config('a.b', '1', false); END $$", 'a.b'],
];

for (const [sql, expected] of CASES) {
  test(JSON.stringify(sql), () => {
    const touches = touchesOf(sql, ['a.b', 'c.d', true, false]);
    const shown = touches.map(({ name = '?', isLocal }) => (isLocal ? `(${name})` : name));
    assert.equal(shown.join(' '), expected);
  });
}

test('a setting is read once, and the role goes back first', () => {
  const changes = new SessionChanges();
  assert.deepEqual(changes.note(touchesOf('SET LOCAL a = 1', [])), []);
  assert.deepEqual([changes.needsUndo, changes.undo()], [false, []]);
  assert.deepEqual(changes.note(touchesOf('SET b = 1; SET ROLE r', [])), ['b', 'role']);
  changes.oldValues.set('b', "it's").set('role', 'none');
  assert.deepEqual(changes.note(touchesOf('SET LOCAL b = 2; SET b = 3', [])), []);
  assert.deepEqual(changes.undo(), [
    "SELECT set_config(E'role', E'none', false)",
    "SELECT set_config(E'b', E'it''s', false)",
  ]);
});

test('a local change hides the old value', () => {
  for (const first of ['SET LOCAL a = 1', "SELECT set_config(lower('A'), '1', true)"]) {
    const changes = new SessionChanges();
    changes.note(touchesOf(first, []));
    assert.deepEqual([changes.note(touchesOf('SET a = 2', [])), changes.hasUnknown], [[], true]);
  }
});
