// Committing for a handler that may have called queue_ack itself, if the server has no mark. Only
// with the mark does a strict ack pass over the messages that its own transaction has answered.
'use strict';

const { SQLSTATE, sqlstate } = require('../rules/errors');
const { BRIEFLY, ackCall } = require('./acks');
const { inSessionRole, textOf } = require('./session');

/**
 * Throws without a commit if a message has left the lease for another reason.
 * @param {import('./transaction').Transaction} transaction
 * @param {import('./connection').Connection} connection
 * @param {import('./wire').Statement[]} strictAck
 * @param {string[]} ids
 */
async function commitDespiteOwnAck(transaction, connection, strictAck, ids) {
  await connection.own('SAVEPOINT qlog_ack');
  try {
    return await transaction.commitAfter(connection, strictAck);
  } catch (error) {
    // A failed ack leaves a failed transaction (status E), while a failed COMMIT leaves none.
    const ackHasFailed = connection.trace.status === 'E';
    if (!ackHasFailed || sqlstate(error) !== SQLSTATE.leaseLost) throw error;
  }
  const { servers } = transaction.services;
  const ack = (/** @type {boolean} */ strict) =>
    `SELECT ${servers.extension.qualify(ackCall(transaction.lease, ids, { strict }))}`;
  const ackTheRest = textOf(inSessionRole(connection, [{ sql: ack(false) }]));
  await connection.own(`ROLLBACK TO qlog_ack; ${ackTheRest}`);
  // A second connection does not see this transaction's uncommitted acks. So its strict ack, which
  // is rolled back, fails if the lease has really lost a message.
  const other = await servers.connect();
  await other.own(`BEGIN; ${ack(true)} FROM ${BRIEFLY}; ROLLBACK`).finally(() => other.close());
  return transaction.commitAfter(connection, []);
}

module.exports = { commitDespiteOwnAck };
