# A producer and a worker with the package for Node.js pass the trials of the example programs.
# Needs from npm: pg@8

use strict;
use warnings;

use QlogClient;
use Test::More;

my $node = client_server();

my $producer = { place => 'the producer', output => "2\n", code => <<'CODE' };
import pg from 'pg';
import { assertPushed, push, pushBatch } from 'qlog-pg';

const db = new pg.Client();
await db.connect();
await db.query('BEGIN');
await push(db, 'urgent', { id: 1, amount: 10 }, { headers: { from: 'shop' }, dedupId: 'payment-1', ttl: '1 h' });
const ids = await pushBatch(db, 'payments', [{ id: 2, amount: 20 }, { id: 3, amount: 30 }]);
console.log(ids.length);
await assertPushed(db, 'payments', { payload: { id: 2, amount: 20 }, count: 1 });
await db.query('COMMIT');
await db.end();
CODE

my $worker = { place => 'the worker', code => <<'CODE' };
import { Runner } from 'qlog-pg';

const pay = 'INSERT INTO payment VALUES ($1, $2)';
const runner = new Runner({}, {
  urgent: ({ db, payload }) => db.query(pay, [payload.id, payload.amount]),
  async payments({ db, payload }) {
    await db.query(pay, [payload.id, payload.amount]);
  },
}, { concurrency: 1 });
runner.stopOnSignals();
await runner.run();
CODE

my $answers = { place => 'the program with Reject and Snooze', output => "mail for payment 3\n", code => <<'CODE' };
import { Reject, Runner, Snooze } from 'qlog-pg';

const runner = new Runner({}, {
  urgent() {
    throw new Reject('unknown customer');
  },
  payments({ payload }) {
    if (payload.id === 2) throw new Snooze('1 h');
    console.log(`mail for payment ${payload.id}`);
    runner.stop();
  },
});
await runner.run();
CODE

mkdir "$ENV{TESTDIR}/node_modules";
symlink "$ENV{TEST_INPUTS}/doc/clients/node", "$ENV{TESTDIR}/node_modules/qlog-pg" or die $!;
producer_ok($producer, [ 'node', save_block($producer, 'push.mjs') ]);
answers_ok($answers, [ 'node', save_block($answers, 'answers.mjs') ]);
worker_ok([ 'node', save_worker($worker, 'worker.mjs') ]);
$node->stop;

done_testing();
