// Checking options. A released program may have a wrong one, so these give warnings and not errors.
'use strict';

/** @type {Record<string, string>} */
const MEANT = { consumergroup: 'group', batchsize: 'batch', tz: 'timeZone', timelimit: 'timeout', visibilitytimeout: 'lease' };

/** @param {string} text */
const warn = (text) => process.emitWarning(text, 'QlogWarning');

/**
 * @param {string} owner
 * @param {object} options
 * @param {string[]} known
 */
function checkNames(owner, options, known) {
  for (const name of Object.keys(options).filter((given) => !known.includes(given))) {
    const plain = name.replaceAll('_', '').toLowerCase();
    const meant = known.find((candidate) => candidate.toLowerCase() === plain || candidate === MEANT[plain]);
    warn(`${owner} ignores the unknown option ${name}; ${meant ? `write ${meant}` : `there are ${known.join(', ')}`}`);
  }
}

/**
 * @param {string} name
 * @param {number} value
 */
function checkCount(name, value, most = Infinity) {
  if (Number.isInteger(value) && value >= 1 && value <= most) return value;
  throw new RangeError(`${name} must be a whole number from 1 ${most === Infinity ? 'on' : `to ${most}`}, not ${value}`);
}

module.exports = { checkNames, checkCount, warn };
