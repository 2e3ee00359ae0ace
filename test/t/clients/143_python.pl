# The programs of doc/python.md, and the helper package.

use strict;
use warnings;

use QlogClient;
use QlogPage;
use Test::More;

plan skip_all => 'psycopg 3 is not installed' if system('python3', '-c', 'import psycopg') != 0;

my $node = client_server();
my ($producer, $worker, $async) = page_blocks('doc/python.md', 'python');

# Reject and Snooze, as the page describes them.
my $answers = { place => 'the program with Reject and Snooze', output => "mail for payment 3\n", code => <<'CODE' };
from qlog_pg import Reject, Runner, Snooze

def mail(job):
    if job.payload["id"] == 1:
        raise Reject("unknown customer")
    if job.payload["id"] == 2:
        raise Snooze("1 h")
    print("mail for payment", job.payload["id"])
    runner.stop()

runner = Runner("", {"urgent": mail, "payments": mail}, concurrency=1)
runner.run()
CODE

$ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
producer_ok($producer, [ 'python3', save_block($producer, 'push.py') ]);
answers_ok($answers, [ 'python3', save_block($answers, 'answers.py') ]);
worker_ok([ 'python3', save_worker($worker, 'worker.py') ]);
worker_ok([ 'python3', save_worker($async, 'async_worker.py') ]);
$node->stop;

done_testing();
