// The one object that says how a run connects, pops, begins, commits and reports.
// This is the mode of a Runner. The others are those of the helpers for tests, and of legacy/.
'use strict';

const { Autocommit } = require('../db/autocommit');
const { Journal } = require('../db/journal');
const { Originals, hasBigInt, parseMessages } = require('../db/json');
const { OwnPool } = require('../db/own_pool');
const { prepareForJobs } = require('../db/session');
const { literalToQualify } = require('../db/sql_text');
const { Transaction } = require('../db/transaction');

/** @typedef {import('../db/own_statements').OwnStatements} OwnStatements */
/** @typedef {import('../db/pool').Pool} Pool */
/** @typedef {import('../db/servers').Servers} Servers */
/** @typedef {import('../rules/lease').Lease} Lease */
/** @typedef {import('../rules/lease').Message} Message */

/**
 * The arguments of a pop.
 * @typedef {object} PopRequest
 * @property {string[]} queues
 * @property {number} size
 * @property {string | undefined} group
 * @property {string | undefined} lease
 * @property {boolean | undefined} fair
 * @property {number} maxBytes
 * @property {string} wait
 * @property {import('../db/json').LargeIntegers} largeIntegers
 */

/**
 * @typedef {{ leaseId: string, messages: Message[], bytes: number, originals?: Originals }} Popped
 */

/**
 * Returns the names of queues as an array in SQL. As literals, they let pg_stat_activity and the
 * console show what an idle worker waits for.
 * @param {string[]} names
 */
function queueList(names) {
  const literals = names.map((name) => literalToQualify(String(name)));
  return `ARRAY[${literals.join(', ')}]::text[]`;
}

class Mode {
  /** The most messages in a pop for single jobs. */
  popMax = Infinity;
  /** One statement can both wait for messages and pop them. */
  popCanWait = true;
  renewsLeases = true;
  /** A lease is renewed for longer if handlers block the event loop. */
  stretchesLeases = true;
  /** A handler is signalled once its messages are no longer ours. */
  findsCancels = true;
  /** A message that may have killed a process runs alone. */
  isolatesSuspects = true;
  /** It stores outcomes and progress, and keeps flows going. */
  recordsOutcomes = true;
  reportsDeaths = true;
  /** It warns of idle transactions, and names the remedies for a job that is too long for one. */
  advisesOnLongJobs = true;
  /** At the start, it opens a second connection, which the first renewal may need at once. */
  connectsAhead = true;

  /**
   * Returns the connections for the run's own statements.
   * @param {Servers} servers
   * @param {Pool} pool That of the handlers.
   * @returns {import('../db/own_pool').OwnConnections}
   */
  newOwnPool(servers, pool) {
    return new OwnPool(servers, pool);
  }

  /**
   * Makes a new connection ready for handlers.
   * @param {import('../db/connection').Connection} connection
   * @param {Servers} servers
   */
  prepare(connection, servers) {
    if (servers.features.hasMark === false) servers.warnOfOldLibrary();
    return prepareForJobs(connection, servers.features);
  }

  /**
   * @param {import('../db/transaction').Services} services
   * @param {Lease} lease
   * @param {boolean} isAtomic
   * @returns {Transaction}
   */
  transaction(services, lease, isAtomic) {
    return isAtomic ? new Transaction(services, lease) : new Autocommit(services, lease);
  }

  /**
   * Returns what keeps the steps of a job.
   * @param {{ servers: Servers }} services
   * @param {Lease} lease
   * @param {string} id Of the message.
   */
  journal({ servers }, lease, id) {
    return new Journal(servers, lease, id);
  }

  /**
   * Returns nothing if the queues are still empty after the wait.
   * @param {OwnStatements} statements
   * @param {PopRequest} request
   * @returns {Promise<Popped | undefined>}
   */
  async pop(statements, request) {
    const { queues, size, group, lease, fair, maxBytes, wait, largeIntegers } = request;
    const [{ lease_id: leaseId, messages: json }] = await statements.once(
      `CALL qlog.queue_next(queues => ${queueList(queues)}, batch => $1, consumer_group => $2, ` +
        'lease => $3, fair => $4, max_bytes => $5, wait => $6)',
      [size, group, lease, fair, maxBytes, wait],
    );
    if (leaseId === null) return undefined;
    const messages = parseMessages(json, largeIntegers);
    return { leaseId, messages, bytes: json.length, originals: new Originals(json, largeIntegers) };
  }

  /**
   * Has the handler got a BigInt with this message?
   * @param {Message} message As pop() has returned it.
   */
  hasBigInt({ payload, headers }) {
    return hasBigInt([payload, headers]);
  }

  /**
   * Returns how long a statement may wait for messages while the run holds leases. If the server
   * fills up meanwhile, the renewals need that connection in time.
   * @param {import('../rules/lease').Policy[]} policies
   */
  longestWaitMs(policies) {
    return Math.min(...policies.map(({ leaseMs }) => leaseMs / 6));
  }

  /**
   * May a statement wait for messages now? It has a connection of its own, so it always may.
   * @type {(load: import('../rules/pop_size').Load) => boolean}
   */
  mayWait() {
    return true;
  }

  /**
   * Should the options of the queue be read before these messages start, and not after? Several
   * messages need them to be put in order, and a retry to know whether it is the last.
   * @type {(lease: Lease, messages: Message[], pool: Pool) => boolean}
   */
  readsOptionsFirst(lease, messages) {
    // The limit of retries is 0 until the options have been read once.
    return messages.length > 1 || messages[0].attempt > 1 || lease.policy.retryLimit === 0;
  }
}

module.exports = { Mode, queueList };
