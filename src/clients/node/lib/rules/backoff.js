// How long to wait before another try. `random` is a number from 0 up to 1.
//
// The wait before the retry of a failed job is not here: the server works it out in the nack.
'use strict';

/**
 * For a job that has lost against another transaction. The delay doubles from 10 ms up to 1 s.
 * Up to half is taken off, so that the two do not meet again.
 * @param {number} timesPutOff
 * @param {number} random
 */
function conflictDelayMs(timesPutOff, random) {
  return Math.min(10 * 2 ** timesPutOff, 1000) * (1 - random / 2);
}

/**
 * For the parts of a batch that fail during an outage of something else. They wait as long as a
 * first retry would, and twice as long each time, up to 32 times as long.
 * @param {number} retryDelayMs
 * @param {number} timesPutOff
 */
function outageDelayMs(retryDelayMs, timesPutOff) {
  return retryDelayMs * Math.min(2 ** timesPutOff, 32);
}

/**
 * Before the next try to connect. The pause doubles from 100 ms up to 1.6 s. Up to as much again
 * is added, so that the workers do not all come back at once.
 * @param {number} failures In a row, from 1 on.
 * @param {number} random
 */
function reconnectPauseMs(failures, random) {
  return 50 * 2 ** Math.min(failures, 5) * (1 + random);
}

/**
 * Before an answer is sent again. The pause doubles from 50 ms up to 1 s.
 * @param {number} failures In a row, from 1 on.
 */
function answerPauseMs(failures) {
  return Math.min(50 * 2 ** (failures - 1), 1000);
}

module.exports = { conflictDelayMs, outageDelayMs, reconnectPauseMs, answerPauseMs };
