// The program of test/full/pgmq/316_pgmq_js.pl: node pgmq_js.cjs HOST PORT DATABASE PART
'use strict';

const assert = require('node:assert/strict');
const os = require('node:os');
const { Pgmq } = require('pgmq-js');

const [host, port, database, part] = process.argv.slice(2);
const HOURS = 36000;

function check(what, got, expected) {
  assert.deepEqual(got, expected, `${what}: ${JSON.stringify(got)}`);
  console.log(what);
}

const ids = (messages) => messages.map((message) => message.msgId);
const range = (first, last) => Array.from({ length: last - first + 1 }, (_, i) => first + i);
const hoursAhead = (time) => Math.round((time - Date.now()) / 3600e3) || 0;

async function calls({ queue, msg }) {
  const body = { text: 'é "\\ \u{1F600}', list: [1.5, null] };
  const length = async () => (await queue.getMetrics('jobs')).queueLength;

  await queue.create('jobs');
  await queue.create('jobs');
  await queue.createUnlogged('fast');
  check('list', (await queue.list()).map((q) => [q.name, q.isPartitioned, q.isUnlogged]).sort(), [['fast', false, true], ['jobs', false, false]]);
  check('read of an empty queue', await msg.read('jobs'), undefined);
  check('pop of an empty queue', await msg.pop('jobs'), undefined);
  check('send', await msg.send('jobs', body), 1);
  check('send with a delay', await msg.send('jobs', 'later', HOURS), 2);
  check('sendBatch', await msg.sendBatch('jobs', range(3, 9)), range(3, 9));

  const first = await msg.read('jobs', HOURS);
  check('read', [first.msgId, first.readCount, first.message, hoursAhead(first.enqueuedAt), hoursAhead(first.vt)], [1, 1, body, 0, 10]);
  check('readBatch', ids(await msg.readBatch('jobs', HOURS, 6)), range(3, 8));
  check('pop', (await msg.pop('jobs')).message, 9);
  check('the others are hidden', await msg.read('jobs'), undefined);
  check('delete', [await msg.delete('jobs', 3), await msg.delete('jobs', 3)], [true, false]);
  check('deleteBatch', await msg.deleteBatch('jobs', [3, 4, 5, 99]), [4, 5]);
  check('archive', [await msg.archive('jobs', 6), await msg.archive('jobs', 6)], [true, false]);
  check('archiveBatch', await msg.archiveBatch('jobs', [6, 7, 8]), [7, 8]);

  // The client leaves the types of these arguments open, and two overloads fit.
  check('setVt', await msg.setVt('jobs', 1, 0).then((message) => message.msgId, (error) => error.code), '42725');

  await msg.send('fast', 'again');
  check('a read without a time', [(await msg.read('fast')).readCount, (await msg.read('fast')).readCount], [1, 2]);

  const metrics = await queue.getMetrics('jobs');
  check('getMetrics', [metrics.queueName, metrics.queueLength, metrics.totalMessages, hoursAhead(metrics.scrapeTime)], ['jobs', 2, 9, 0]);
  check('the ages', metrics.oldestMsgAgeSec >= metrics.newestMsgAgeSec && metrics.newestMsgAgeSec >= 0, true);
  check('getAllMetrics', (await queue.getAllMetrics()).map((m) => [m.queueName, m.queueLength]).sort(), [['fast', 1], ['jobs', 2]]);
  await queue.purge('jobs');
  check('purge', await length(), 0);

  const sent = await Promise.all(range(1, 200).map((n) => msg.send('jobs', n)));
  const done = [];
  check('concurrent sends', sent.sort((a, b) => a - b), range(10, 209));
  await Promise.all(range(1, 4).map(async () => {
    for (let batch; (batch = await msg.readBatch('jobs', HOURS, 7)).length > 0;) {
      await msg.deleteBatch('jobs', ids(batch));
      done.push(...batch.map((message) => message.message));
    }
  }));
  check('four workers get each message once', done.sort((a, b) => a - b), range(1, 200));
  check('and leave none', await length(), 0);

  await queue.detachArchive('jobs');
  await queue.drop('jobs');
  await queue.drop('fast');
  check('drop', await queue.list(), []);
  check('send to a dropped queue', await msg.send('jobs', 1).catch((error) => error.code), '42P01');
}

async function before({ queue, msg }) {
  await queue.create('work');
  await msg.sendBatch('work', range(1, 9));
  await msg.readBatch('work', HOURS, 4);
  check('two of four are done', [await msg.delete('work', 1), await msg.archive('work', 2)], [true, true]);
}

async function after({ queue, msg }) {
  check('the leased ones are still hidden', ids(await msg.readBatch('work', HOURS, 99)), range(5, 9));
  check('and can be deleted', await msg.deleteBatch('work', range(1, 9)), range(3, 9));
  check('nothing is left', (await queue.getMetrics('work')).queueLength, 0);
  check('no id is repeated', (await msg.send('work', 0)) > 9, true);
}

async function main() {
  const connection = { host, port: Number(port), database, user: os.userInfo().username, ssl: false, max: 4, idleTimeoutMillis: 0, connectionTimeoutMillis: 0 };
  const pgmq = await Pgmq.new(connection, { skipExtensionCreation: database === 'theirs' });

  try {
    await { calls, before, after }[part](pgmq);
  } finally {
    await pgmq.close();
  }
}

main();
