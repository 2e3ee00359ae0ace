# The jobs of the last release's runner wait while qlog_jobs is below the library's floor, and go on after the update.
# Needs the last release's manual
# Needs: python3-psycopg

use strict;
use warnings;

use IPC::Run;
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs);
use Test::More;

my $package = "$ENV{TEST_INPUTS}/released/doc/clients/python";
plan skip_all => 'the last release comes from the git history' unless -d $package;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'client_min_messages = error' ]);
my $program = <<'END';
import sys
from qlog_pg import Handler, Runner

def with_step(job):
    return job.step("one", lambda: 8)

def with_rows(job):
    job.db.execute("INSERT INTO done DEFAULT VALUES")
    return 7

handlers = {"steps": with_step, "rows": with_rows, "bare": lambda job: 9}
Runner(sys.argv[1], {queue: Handler(handle, outcomes=True) for queue, handle in handlers.items()}).run()
END

# A job without a transaction is acknowledged after its handler has ended. If that fails, the runner lets the lease expire.
$node->sql(old_jobs($node, '1.7') . q{; create table done ();
	select queue_create(q, '{"retry_limit": 0}'), queue_push(q, '1') from unnest('{rows, steps}'::text[]) q;
	select queue_create('bare', '{"retry_limit": -1, "lease": "2 s"}'), queue_push('bare', '1')});

local $ENV{PYTHONPATH} = $package;
my $log = $node->basedir . '/runner.log';
my $runner = IPC::Run::start([ 'python3', '-c', $program, $node->connstr('postgres') ], '<', \undef, '&>', $log);

$node->poll_sql(q{select count(*) = 3 from qlog_stat_queues where popped >= 2 or dead > 0});
is($node->sql('select sum(dead), sum(acked), (select count(*) from done) from qlog_stat_queues'), '0|0|0', 'each job has come twice, and waits');
like(slurp_file($log), qr/ALTER EXTENSION qlog_jobs UPDATE/, 'the runner names the command');

$node->sql('alter extension qlog_jobs update');
$node->poll_sql('select sum(acked + dead) = 3 from qlog_stat_queues');
is($node->sql('select queue, result from job_outcomes order by 1; select count(*) from done'),
	"bare|9\nrows|7\nsteps|8\n1", 'after the update, each is done');
is($node->sql(q{select max(attempt) from job_outcomes where queue <> 'bare'}), 1, 'those with rows or steps in their first attempt');
$runner->signal('TERM');
$runner->finish;
$node->stop;

done_testing();
