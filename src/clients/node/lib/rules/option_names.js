// Refusing unknown options, since a misspelt one would be ignored.
'use strict';

/** @type {Record<string, string>} The names that other libraries have for our options. */
const SYNONYMS = {
  consumergroup: 'group',
  batchsize: 'batch',
  tz: 'timeZone',
  timelimit: 'timeout',
  visibilitytimeout: 'lease',
};

/**
 * Throws for an unknown option, and names the one that was probably meant.
 * @param {string} owner Who takes the options, for the error.
 * @param {object} options
 * @param {string[]} known
 */
function checkNames(owner, options, known) {
  for (const name of Object.keys(options)) {
    if (known.includes(name)) continue;
    const plain = name.replaceAll('_', '').toLowerCase();
    const meant = known.find((each) => each.toLowerCase() === plain || each === SYNONYMS[plain]);
    const advice = meant ? `write ${meant}` : `there are ${known.join(', ')}`;
    throw new TypeError(`${owner} has no option ${name}; ${advice}`);
  }
}

/**
 * Throws if any option is left.
 * @param {object} unknown The options that remain after the known ones were taken out.
 */
function refuseUnknown(unknown) {
  const names = Object.keys(unknown);
  if (names.length > 0) throw new TypeError(`unknown options: ${names.join(', ')}`);
}

module.exports = { checkNames, refuseUnknown };
