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

/**
 * Returns a public function that refuses a bare value in the place of its options, and arguments
 * behind them. Both would be ignored, so that redrive(db, queue, []) would take all dead letters.
 * @template {(...args: any[]) => Promise<unknown>} F
 * @param {number} place The index of the options among the arguments.
 * @param {F} call
 * @returns {F}
 */
function withOptionsAt(place, call) {
  /** @param {unknown[]} args */
  const checked = (...args) => {
    const options = args[place];
    const isBare =
      ['number', 'bigint', 'boolean'].includes(typeof options) ||
      (typeof options === 'string' && options !== '') ||
      [Array, Set, Date].some((type) => options instanceof type);
    if (!isBare && args.slice(place + 1).every((arg) => arg === undefined)) return call(...args);
    const advice = `takes its options by name, in one object as argument ${place + 1}`;
    return Promise.reject(new TypeError(`${call.name} ${advice}`));
  };
  return /** @type {F} */ (checked);
}

module.exports = { checkNames, refuseUnknown, withOptionsAt };
