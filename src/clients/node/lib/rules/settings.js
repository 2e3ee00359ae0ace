// Checking options. A released program may have a wrong one, so these give warnings and not errors.
'use strict';

/** @type {Record<string, string>} */
const MEANT = {
  consumergroup: 'group',
  batchsize: 'batch',
  tz: 'timeZone',
  timelimit: 'timeout',
  visibilitytimeout: 'lease',
};
const GROUP_WORDS = ['group', 'consumergroup', 'queuegroup', 'consumer', 'subscription'];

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
    const meant = known.find(
      (candidate) => candidate.toLowerCase() === plain || candidate === MEANT[plain],
    );
    warn(
      `${owner} ignores the unknown option ${name}; ${meant ? `write ${meant}` : `there are ${known.join(', ')}`}`,
    );
  }
}

/**
 * Do the words differ by at most one letter, or by two that are swapped?
 * @param {string} a
 * @param {string} b
 */
function isNear(a, b) {
  let same = 0;
  while (same < a.length && a[same] === b[same]) same++;
  const [x, y] = [a.slice(same), b.slice(same)];
  return (
    x.slice(1) === y.slice(1) ||
    x.slice(1) === y ||
    x === y.slice(1) ||
    x === y[1] + y[0] + y.slice(2)
  );
}

/**
 * Returns an option that seems to ask for another consumer group. To ignore it would take messages that belong to others.
 * @param {object} options
 * @param {string | undefined} group The one in force.
 */
function findStrayGroup(options, group) {
  return Object.entries(options).find(([name, value]) => {
    const plain = name
      .toLowerCase()
      .replace(/[^a-z]/g, '')
      .replace(/(id|name)$/, '');
    const isName = [value]
      .flat()
      .some((item) => typeof item === 'string' && item !== (group ?? ''));
    return isName && GROUP_WORDS.some((word) => isNear(plain, word));
  })?.[0];
}

/**
 * @param {string} name
 * @param {number} value
 */
function checkCount(name, value, most = Infinity) {
  if (Number.isInteger(value) && value >= 1 && value <= most) return value;
  throw new RangeError(
    `${name} must be a whole number from 1 ${most === Infinity ? 'on' : `to ${most}`}, not ${value}`,
  );
}

module.exports = { checkNames, checkCount, findStrayGroup, warn };
