// Integers stay exact, and nothing that only looks like one is changed.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');
const { parse, stringify } = require('../../lib/db/json');

const DIGITS = '9007199254740993';

/** The same result by the reviver's source, which is simpler but slower. */
const bySource = (text) =>
  JSON.parse(text, (_, value, { source }) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value,
  );

const NUMBERS = ['N', '-N', 'N000000000000000000', '9007199254740991', '9007199254740992', '-0'];
const FLOATS = ['N.0', '0.N', '-0.N', 'Ne0', 'NE+2', '1e-N', '1E+N', '1eN', 'N.Ne-9'];
const STRINGS = ['"N"', '":N,"', String.raw`"\"[N]"`, String.raw`"\\"`, String.raw`"\\\",N,\uN"`];

test('each pair of values is read as the reviver reads it', () => {
  const values = [...NUMBERS, ...FLOATS, ...STRINGS, 'null', '{"N": []}'];
  for (const first of values) {
    for (const second of values) {
      for (const form of [
        first,
        `[${first},\n ${second} ,N]`,
        `{"a": ${first}, "__proto__": [{"1": ${second}}], ":N,": N, "b": N, "b": ${first}}`,
      ]) {
        const text = form.replaceAll('N', DIGITS);
        assert.deepEqual(parse(text), bySource(text), text);
      }
    }
  }
});

test('a BigInt is written as its digits, and all else as JSON.stringify writes it', () => {
  const value = { a: [-BigInt(DIGITS), undefined, new Date(0)], b: { toJSON: () => 1n }, c() {} };
  assert.equal(stringify(value), `{"a":[-${DIGITS},null,"1970-01-01T00:00:00.000Z"],"b":1}`);
  assert.equal(stringify(0n), '0');
});
