// Leases and messages for tests without a server.
'use strict';

const { Lease, Policy } = require('../../lib/rules/lease');

/** A policy that has read the options of its queue. */
function policy(options = {}, handling = {}) {
  const made = new Policy('q', handling);
  const defaults = { ordered: 'false', partition_concurrency: '0', retry_limit: '3' };
  made.learn({ ...defaults, lease_ms: '6000', retry_delay_ms: '1000', ...options });
  return made;
}

/** A message in each of these partitions, with the ids '1', '2' and so on. */
const messagesIn = (...partitions) =>
  partitions.map((partition, index) => ({ message_id: `${index + 1}`, partition, attempt: 1 }));

/** A lease that was popped at the time 0, with 100 bytes for each message. */
const leaseOf = (messages, itsPolicy = policy()) =>
  new Lease('7', itsPolicy, { size: messages.length, bytes: 100 * messages.length }, 0);

module.exports = { leaseOf, messagesIn, policy };
