# The programs of doc/node.md, and the helper package.
# Needs from npm: pg@8

use strict;
use warnings;

use QlogClient;
use QlogPage;
use Test::More;

my $node = client_server();
my ($producer, $worker) = page_blocks('doc/node.md', 'js');

# Reject and Snooze, as the page describes them.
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
