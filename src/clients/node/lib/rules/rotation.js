// Which queue is served next: that with the fewest running calls, and then that served longest ago.
//
// A queue is quick if its last call took less than the horizon. Any other is slow, also before its
// first call has ended.
'use strict';

/** @typedef {import('./lease').Policy} Policy */

/**
 * The waiting lanes of a slow queue will each keep a slot. Those of a quick one pass through a few
 * slots, and would make it look far better served than it is.
 * @param {Policy} policy
 */
const callsOf = (policy) => (policy.isQuick ? policy.runningLanes : policy.lanes);

/**
 * Returns the queues with the next to be served first. Those never served keep their order.
 * @param {Policy[]} policies
 */
function inRotation(policies) {
  return policies.toSorted((a, b) => callsOf(a) - callsOf(b) || a.servedAt - b.servedAt);
}

/**
 * Returns the most messages that a pop may take from a slow queue. While queues compete, that is
 * half of the free slots. Otherwise it would take all slots that become free together, or that
 * quick jobs leave free between two pops, and keep them.
 * @param {Set<Policy>} busy
 * @param {number} freeSlots
 */
function slowPopMax(busy, freeSlots) {
  if (busy.size < 2 && !busy.values().some(({ isQuick }) => isQuick)) return Infinity;
  return Math.max(Math.ceil(freeSlots / 2), 1);
}

module.exports = { inRotation, slowPopMax };
