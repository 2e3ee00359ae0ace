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
worker_ok([ 'python3', save_block($worker, 'worker.py') ], stops_silently => 1);
worker_ok([ 'python3', save_block($async, 'async_worker.py') ], stops_silently => 1);

# The shortest loop runs for two batches, and fails on the message 7.
my $loop = q{
import psycopg
conn = psycopg.connect(autocommit=True)
stopping = [True, False, False].pop
def send(payload): 1 / (payload - 7)
} . (page_blocks('doc/howto/sql-batches.md', 'python'))[0]{code};
$node->sql(q{set role app; select queue_create('mail', '{"retry_delay": "1 h"}'); select queue_push('mail', n::text) from generate_series(1, 150) n});
is(system('env', 'PGUSER=app', 'PGOPTIONS=-csearch_path=qlog', 'python3', '-c', $loop), 0, 'the loop of queue_next runs');
is($node->sql("select acked, delayed, leased from qlog_stat_queues where queue = 'mail'"), '149|1|0', 'and answers every message');
$node->stop;

done_testing();
