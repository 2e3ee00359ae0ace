// JSON in which integers stay exact. Those that a Number would round are BigInts, and only they
// need more than JSON.parse and JSON.stringify.
'use strict';

const { randomUUID } = require('node:crypto');
const { types } = require('node:util');

/** @typedef {import('../rules/lease').Message} Message */
/** @typedef {'bigint' | 'number'} LargeIntegers What they become. A Number may be rounded. */

// Number.MAX_SAFE_INTEGER has 16 digits, and begins with a 9.
const MANY_DIGITS = new RegExp('\\d'.repeat(16));
const PLAIN = / (Object|Array|Number|String|Boolean)]$/;
const LARGE_INTEGER = /(?:^|[:,[])\s*(-?(?:9\d{15}|\d{17,}))(?=\s*(?:$|[,\]}]))/g;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/**
 * Might JSON.parse round an integer of this text?
 * @param {string} text
 */
function mayRound(text) {
  // The first pattern is much faster, because it lets V8 skip ahead.
  return MANY_DIGITS.test(text) && text.search(LARGE_INTEGER) >= 0;
}

/**
 * Returns the JSON with a string for each integer that a Number would round.
 * @param {string} text
 * @param {string} mark What these strings begin with.
 */
function markLargeIntegers(text, mark) {
  let marked = '';
  let copied = 0;
  let at = 0;
  let isInString = false;
  LARGE_INTEGER.lastIndex = 0;
  for (let found; (found = LARGE_INTEGER.exec(text));) {
    const digits = found[1];
    const end = LARGE_INTEGER.lastIndex;
    for (; at < found.index; at++) {
      const code = text.charCodeAt(at);
      if (code === BACKSLASH) at++;
      else if (code === QUOTE) isInString = !isInString;
    }
    at = end;
    if (isInString || (digits.length <= 17 && Number.isSafeInteger(Number(digits)))) continue;
    marked += `${text.slice(copied, end - digits.length)}"${mark}${digits}"`;
    copied = end;
  }
  return marked + text.slice(copied);
}

/**
 * Replaces each marked string by its BigInt. It does not recurse, so any depth of nesting will do.
 * @param {unknown} parsed
 * @param {string} mark
 */
function restoreLargeIntegers(parsed, mark) {
  const root = [parsed];
  /** @type {any[]} */
  const holders = [root];
  for (const holder of holders) {
    for (const key of Array.isArray(holder) ? holder.keys() : Object.keys(holder)) {
      const value = holder[key];
      if (typeof value === 'object' && value !== null) holders.push(value);
      else if (typeof value === 'string' && value.startsWith(mark)) {
        holder[key] = BigInt(value.slice(mark.length));
      }
    }
  }
  return root[0];
}

/**
 * Like JSON.parse, but large integers become BigInts, unless Numbers are asked for.
 * @param {string} text
 * @param {LargeIntegers} largeIntegers
 * @returns {any}
 */
function parse(text, largeIntegers = 'bigint') {
  if (largeIntegers === 'number' || !mayRound(text)) return JSON.parse(text);

  // A reviver could read each integer's source, but its call for every value takes several times as
  // long. So the integers pass as strings, with a mark that no payload can know.
  const mark = randomUUID().slice(-12);
  return restoreLargeIntegers(JSON.parse(markLargeIntegers(text, mark)), mark);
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

// TypeScript does not declare this function yet.
const { rawJSON } = /** @type {JSON & { rawJSON(text: string): unknown }} */ (JSON);

/** @type {(key: string, value: unknown) => unknown} */
const spellBigInt = (_, value) => (typeof value === 'bigint' ? rawJSON(`${value}`) : value);

/**
 * Like JSON.stringify, but it also takes BigInts.
 * @param {unknown} value
 */
function stringify(value) {
  try {
    return JSON.stringify(value);
  } catch (error) {
    // The replacer is left out at first, because it is slow.
    if (!/BigInt/.test(String(error))) throw error;
    return JSON.stringify(value, spellBigInt);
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
      parse(this.#text, this.#largeIntegers).map((/** @type {Message} */ each) => [
        each.message_id,
        each,
      ]),
    );
    const originals = messages.map((message) => this.#byId?.get(message.message_id));
    return /** @type {Message[]} */ (structuredClone(originals));
  }
}

module.exports = {
  Originals,
  hasBigInt,
  parse,
  stringify,
  toBuffer,
  toJson,
};
