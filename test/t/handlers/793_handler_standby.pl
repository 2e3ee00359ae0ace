# A standby runs no handler until it is promoted. A handler that waits for a synchronous standby holds up no shutdown.

use strict;
use warnings;

use QlogHandlerPools qw(prepare handle processes handler);
use QlogNode;
use Test::More;

my $primary = QlogNode->started('primary', init => { allows_streaming => 1 });
my $standby = $primary->synchronous_standby('standby');
my $waits = q{select count(*) from pg_stat_activity where backend_type = 'qlog handler' and wait_event = 'SyncRep'};

prepare($primary);
$primary->sql(handle('q') . q{create role gate});

foreach my $mode (qw(fast smart))
{
	$primary->sql(q{select queue_push('q', '{"gate": "gate"}')});
	$primary->poll_sql(q{select leased from qlog_stat_queues where queue = 'q'}, 1);
	$standby->stop;
	$primary->sql('set synchronous_commit = local; drop role gate');
	$primary->poll_sql($waits, 1);
	$primary->stop($mode);
	pass("a $mode shutdown ends a handler that waits for a missing standby");
	$primary->start;
	$standby->start;
	$primary->sql('create role gate');
}
is($primary->sql('select count(*) from done'), 2, 'both jobs are done once');

$primary->sql(q{select queue_push('q', '{"gate": "gate"}')});
$primary->poll_sql(handler('q', 'state'), 'running');
$standby->poll_sql(q{select pushed from qlog_stat_queues where queue = 'q'}, 3);
is($standby->sql(handler('q', 'state, running, held')), 'held|0|this server is a standby', 'the standby does not say that the job is running');
is($standby->sql(processes()), 0, 'and has no process');

$primary->kill9_everything;
$standby->promote;
$standby->sql('drop role gate');
ok($standby->poll_sql(handler('q', 'state, done'), 'idle|1'), 'after the promotion the handler starts by itself');
is($standby->sql('select count(*) from done'), 3, 'each job is done once');
$standby->stop;

done_testing();
