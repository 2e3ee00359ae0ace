// The advice that goes with a job's error, in the log and in the reason of its nack.
'use strict';

const { hasBigInt } = require('../db/json');
const { BIGINT_ADVICE, LONG_JOB_ADVICE } = require('../rules/errors');
const { mentionsBigInt, outgrowsTransaction } = require('../rules/errors');

/**
 * Names the way out, if the job's transaction or a BigInt seems to be the cause of an error.
 * @param {unknown} error
 * @param {import('../rules/lease').Message} message
 * @param {import('../rules/settings').Settings} settings
 * @returns {string | undefined}
 */
function adviceOn(error, { payload, headers }, { largeIntegers }) {
  if (outgrowsTransaction(error)) return LONG_JOB_ADVICE;
  const mayBeBigInt = largeIntegers === 'bigint' && mentionsBigInt(error);
  return mayBeBigInt && hasBigInt([payload, headers]) ? BIGINT_ADVICE : undefined;
}

module.exports = { adviceOn };
