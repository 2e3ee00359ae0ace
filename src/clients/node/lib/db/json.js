// JSON in which integers stay exact. Those that a Number would round are BigInts, and only they need the slower library.
'use strict';

// Number.MAX_SAFE_INTEGER has 16 digits, and begins with a 9. The first pattern is much faster, because it lets V8 skip ahead.
const MANY_DIGITS = new RegExp('\\d'.repeat(16));
const LARGE_INTEGER = /(?:^|[:,[])\s*-?(?:9\d{15}|\d{17,})\s*(?:$|[,\]}])/;

/** @type {(text: string) => boolean} */
const mayRound = (text) => MANY_DIGITS.test(text) && LARGE_INTEGER.test(text);

/** @returns {{ parse(text: string, reviver: null, options: object): unknown, stringify(value: unknown): string | undefined }} */
function library() {
  try {
    // @ts-expect-error: The package is optional.
    return require('lossless-json');
  } catch (cause) {
    throw new Error('large integers need the package lossless-json: npm install lossless-json', {
      cause,
    });
  }
}

const EXACTLY = {
  parseNumber: (/** @type {string} */ text) =>
    Number.isSafeInteger(Number(text)) || /[.e]/i.test(text) ? Number(text) : BigInt(text),
  onDuplicateKey: (/** @type {{ newValue: unknown }} */ { newValue }) => newValue, // as in JSON.parse
};

/** @type {(text: string) => any} */
const parse = (text) => (mayRound(text) ? library().parse(text, null, EXACTLY) : JSON.parse(text));

/** @param {unknown} value */
function stringify(value) {
  try {
    return JSON.stringify(value);
  } catch (error) {
    if (!/BigInt/.test(String(error))) throw error;
    return library().stringify(value);
  }
}

/**
 * Returns the text of each element.
 * @param {string} text A valid JSON array of objects.
 */
function split(text) {
  const elements = [];
  for (let at = 0, start = 0, depth = 0; at < text.length; at++) {
    if (text[at] === '"') {
      while (text[++at] !== '"') if (text[at] === '\\') at++;
    } else if (text[at] === '{' && depth++ === 0) {
      start = at;
    } else if (text[at] === '}' && --depth === 0) {
      elements.push(text.slice(start, at + 1));
    }
  }
  return elements;
}

/**
 * A message that cannot be read exactly carries the error, so that only its own job fails.
 * @param {string} text The messages of a pop.
 * @returns {import('../run/popping').Delivery[]}
 */
function parseMessages(text) {
  if (!mayRound(text)) return JSON.parse(text);
  return split(text).map((element) => {
    try {
      return parse(element);
    } catch (error) {
      return { ...JSON.parse(element), payload: null, headers: null, error };
    }
  });
}

module.exports = { mayRound, parse, parseMessages, stringify };
