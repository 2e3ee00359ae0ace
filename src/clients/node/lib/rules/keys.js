// What may serve as a partition or a dedup id.
'use strict';

const { isUtf8 } = require('node:buffer');

/**
 * Returns a partition or a dedup id as text. It refuses objects, because each library has its own
 * text for them, and different ones may share it: a Date loses its milliseconds, for example.
 * @param {unknown} key
 */
function keyText(key) {
  const isText = Buffer.isBuffer(key) ? isUtf8(key) : Object(key) !== key && !Number.isNaN(key);
  if (isText) return String(key);
  throw new TypeError('a partition or a dedup id must be a string or an integer');
}

module.exports = { keyText };
