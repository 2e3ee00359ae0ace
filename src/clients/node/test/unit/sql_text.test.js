// Which DO blocks change a setting of the session.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { setsSession } = require('../../lib/db/sql_text');

test('a SET counts as a statement, or as a command that the block runs', () => {
  const blocks = [
    "DO 'BEGIN IF true THEN SET a.b = ''c''; END IF; END'",
    "DO $$ BEGIN EXECUTE 'SET work_mem = 888'; END $$",
    "DO LANGUAGE plpgsql $x$ BEGIN EXECUTE format($$SET ROLE %I$$, 'a'); END $x$",
    "DO 'BEGIN EXECUTE ''RESET '' || name; END'",
    "DO $$ DECLARE command text := 'SET ROLE a'; BEGIN EXECUTE command; END $$",
    'SELECT 1; DO $$ BEGIN NULL; /* now */ RESET ROLE; END $$',
  ];
  for (const sql of blocks) assert.ok(setsSession(sql, []), sql);
});

test('other strings and comments do not count', () => {
  const blocks = [
    "DO $$ BEGIN RAISE NOTICE 'Set up done'; END $$",
    "DO 'BEGIN RAISE NOTICE ''Set up done; reset the rest''; END'",
    "DO $$ BEGIN INSERT INTO log VALUES ('Reset done'); EXECUTE 'ANALYZE'; END $$",
    "DO $$ BEGIN EXECUTE 'UPDATE account ' || 'SET balance = 1'; END $$",
    "DO $$ DECLARE note text := 'Set up'; BEGIN /* then set it */ NULL; END $$",
    "DO $$ BEGIN EXECUTE 'SET LOCAL ROLE a'; END $$",
  ];
  for (const sql of blocks) assert.ok(!setsSession(sql, []), sql);
});
