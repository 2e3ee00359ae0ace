# The programs of doc/howto/python.md, and the helper package.

use strict;
use warnings;

use QlogClient;
use QlogPage;
use Test::More;

plan skip_all => 'psycopg 3 is not installed' if system('python3', '-c', 'import psycopg') != 0;

my $node = client_server();
my ($producer, $worker, $async, $answers) = page_blocks('doc/howto/python.md', 'python');

$ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
producer_ok($producer, [ 'python3', save_block($producer, 'push.py') ]);
answers_ok($answers, [ 'python3', save_block($answers, 'answers.py') ]);
worker_ok([ 'python3', save_block($worker, 'worker.py') ]);
worker_ok([ 'python3', save_block($async, 'async_worker.py') ]);
$node->stop;

done_testing();
