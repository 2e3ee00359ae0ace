// JSON in which integers stay exact. Those that a Number would round are BigInts, and only they
// need the slower library.
'use strict';

const { types } = require('node:util');
const losslessJson = require('lossless-json');

/** @typedef {import('../rules/lease').Message} Message */
/** @typedef {'bigint' | 'number'} LargeIntegers What they become. A Number may be rounded. */

// Number.MAX_SAFE_INTEGER has 16 digits, and begins with a 9.
const MANY_DIGITS = new RegExp('\\d'.repeat(16));
const PLAIN = / (Object|Array|Number|String|Boolean)]$/;
const LARGE_INTEGER = /(?:^|[:,[])\s*-?(?:9\d{15}|\d{17,})\s*(?:$|[,\]}])/;

/**
 * Might JSON.parse round an integer of this text?
 * @param {string} text
 */
function mayRound(text) {
  // The first pattern is much faster, because it lets V8 skip ahead.
  return MANY_DIGITS.test(text) && LARGE_INTEGER.test(text);
}

/**
 * Returns a BigInt for an integer that a Number would round, and else a Number.
 * @param {string} text
 */
function parseNumber(text) {
  const isInteger = !/[.e]/i.test(text);
  return isInteger && !Number.isSafeInteger(Number(text)) ? BigInt(text) : Number(text);
}

/** @type {(duplicate: { newValue: unknown }) => unknown} The last one counts, as in JSON.parse. */
const onDuplicateKey = ({ newValue }) => newValue;

/**
 * Like JSON.parse, but large integers become BigInts, unless Numbers are asked for.
 * @param {string} text
 * @param {LargeIntegers} largeIntegers
 * @returns {any}
 */
function parse(text, largeIntegers = 'bigint') {
  if (largeIntegers === 'number' || !mayRound(text)) return JSON.parse(text);
  return losslessJson.parse(text, null, { parseNumber, onDuplicateKey });
}

/**
 * Does a value hold a BigInt, on which JSON.stringify would fail?
 * @param {unknown} value
 */
function hasBigInt(value) {
  try {
    JSON.stringify(value);
    return false;
  } catch (error) {
    return /BigInt/.test(String(error));
  }
}

/**
 * Like JSON.stringify, but it also takes BigInts.
 * @param {unknown} value
 */
function stringify(value) {
  try {
    return JSON.stringify(value);
  } catch (error) {
    // JSON.stringify is tried first, because it is much faster.
    if (!/BigInt/.test(String(error))) throw error;
    return losslessJson.stringify(value);
  }
}

/** @type {(what: unknown) => TypeError} */
const lossOf = (what) =>
  new TypeError(`JSON would lose ${what}; convert it, or await it if it is a promise`);

/**
 * Throws if JSON turns this value, or one within it, into null or {}. A replacer for
 * JSON.stringify would take several times as long.
 * @param {any} value It has no circle.
 */
function refuseEmptied(value) {
  if (typeof value === 'number' && !Number.isFinite(value)) throw lossOf(value);
  if (typeof value === 'object' && value !== null) refuseEmptiedObject(value);
}

/**
 * This runs for each push, so it makes no array of an object's members.
 * @param {any} object
 */
function refuseEmptiedObject(object) {
  if (typeof object.toJSON === 'function') {
    if (types.isDate(object) && Number.isNaN(object.getTime())) throw lossOf(object);
  } else if (Array.isArray(object)) {
    for (let index = 0; index < object.length; index++) refuseEmptied(object[index]);
  } else {
    let isEmpty = true;
    for (const key in object) {
      if (!Object.prototype.hasOwnProperty.call(object, key)) continue;
      isEmpty = false;
      refuseEmptied(object[key]);
    }
    if (!isEmpty || object.constructor === Object) return;
    const kind = Object.prototype.toString.call(object);
    if (!PLAIN.test(kind)) throw lossOf(kind);
  }
}

/**
 * Returns the JSON of a payload or of headers. It refuses bytes, undefined and functions, and what
 * JSON would empty, such as a promise, a Map or NaN.
 * @param {unknown} value
 */
function toJson(value) {
  const text = ArrayBuffer.isView(value) ? undefined : stringify(value);
  if (text === undefined) {
    throw new TypeError(`expected a value for JSON, not ${Object.prototype.toString.call(value)}`);
  }
  if (text.includes('{}') || text.includes('null')) refuseEmptied(value);
  return text;
}

/**
 * Returns a Buffer with the memory of a binary payload, such as a Uint8Array.
 * @param {ArrayBufferView} view
 */
function toBuffer(view) {
  return Buffer.from(view.buffer, view.byteOffset, view.byteLength);
}

/**
 * May JSON.parse have rounded an integer within this value? Any depth of nesting will do.
 * @param {unknown} parsed
 */
function mayBeRounded(parsed) {
  const values = [parsed];
  for (const value of values) {
    if (Number.isInteger(value) && !Number.isSafeInteger(value)) return true;
    if (value && typeof value === 'object')
      Object.values(value).forEach((each) => values.push(each));
  }
  return false;
}

/**
 * Parses the messages of a pop. A message that cannot be read exactly gets the member `error`
 * instead of its payload and headers, so that its job fails and the others run.
 * @param {string} text
 * @param {LargeIntegers} largeIntegers
 * @returns {Message[]}
 */
function parseMessages(text, largeIntegers) {
  try {
    return parse(text, largeIntegers);
  } catch (error) {
    // Thousands of levels of nesting overflow the library's stack, but not that of JSON.parse.
    return JSON.parse(text).map((/** @type {Message} */ message) =>
      mayBeRounded(message) ? { ...message, payload: null, headers: null, error } : message,
    );
  }
}

/** Keeps a batch as it was popped, because a failed call may have changed the payloads. */
class Originals {
  #text;
  #largeIntegers;
  #isUntouched = true;
  /** @type {Map<string, Message> | undefined} */
  #byId;

  /**
   * @param {string} text The messages of the pop.
   * @param {LargeIntegers} largeIntegers
   */
  constructor(text, largeIntegers) {
    this.#text = text;
    this.#largeIntegers = largeIntegers;
  }

  /**
   * Returns the messages for a call of the handler. The first call gets the popped objects, and may
   * change their payloads. Later calls, for halves of the failed batch, get fresh copies that are
   * parsed from the pop's JSON.
   * @param {Message[]} messages
   */
  handOut(messages) {
    if (this.#isUntouched) {
      this.#isUntouched = false;
      return messages;
    }
    this.#byId ??= new Map(
      parseMessages(this.#text, this.#largeIntegers).map((each) => [each.message_id, each]),
    );
    const originals = messages.map((message) => this.#byId?.get(message.message_id));
    return /** @type {Message[]} */ (structuredClone(originals));
  }
}

module.exports = {
  Originals,
  hasBigInt,
  parse,
  parseMessages,
  stringify,
  toBuffer,
  toJson,
};
