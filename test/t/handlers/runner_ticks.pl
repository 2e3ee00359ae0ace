# qlog_runner_ticks says what has become of the last ticks of runners, to the roles that may read their queues.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my $ticks = 'select name, role, state, attempt, error, message_id is not null from qlog_runner_ticks order by 1';

# Pushes a tick as the packages do.
sub tick
{
	my ($name, $time) = @_;

	return $node->sql(qq{set role app; insert into qlog_ticks (queue, schedule, tick) values ('q', '$name', to_timestamp($time));
		select queue_push('q', '1', partition => '$name', dedup_id => 'schedule:$name:$time')});
}

$node->sql(q{create role app; create role reader; create role manager; create role stranger; create role watcher in role pg_monitor;
	select queue_create('q'), queue_create('other'), queue_grant('q', 'app', 'push'), queue_grant('q', 'reader', 'pop'), queue_grant('q', 'manager', 'manage')});
my $now = $node->sql('select ceil(extract(epoch from now()))');
$node->sql(q{select queue_push('q', '0', partition => 'waiting') from generate_series(1, 3)});
tick($_, $now) foreach qw(dead done running waiting);
tick('older', $now - 86400);
$node->sql(q{select queue_reject(lease_id, reason => 'bad') from queue_pop('q', partition => 'dead');
	select queue_pop('q', partition => 'done', auto_ack => true), queue_pop('q', partition => 'older', auto_ack => true);
	select queue_pop('q', partition => 'running', lease => '1 h')});

my $all = "dead|app|dead|1|bad|t\ndone|app|done|||f\nolder|app||||f\nrunning|app|running|1||t\nwaiting|app|waiting|0||t";
$node->poll_sql("set role reader; $ticks", $all);
is($node->sql("set role reader; $ticks"), $all, 'a reader of the queue sees the ticks of another role');
is($node->sql("set role $_; $ticks"), $all =~ s/bad//r, "a $_ sees no error") foreach qw(manager watcher);
is($node->sql('set role app; select count(*), count(state), count(message_id) from qlog_runner_ticks'), '5|0|0', 'a role that may only push sees no state');
is($node->sql("set role stranger; $ticks"), '', 'a stranger sees nothing');
is($node->sql(q{select count(*) from qlog_runner_ticks where queue = 'q' union all select count(*) from qlog_runner_ticks where queue = 'other'}),
	"5\n0", 'a condition on the queue holds');

$node->sql(q{select count(queue_push('q', '0')) from generate_series(1, 2000)});
is($node->sql($ticks), $all, 'the ticks are found in a large backlog too');

$node->sql(q{set role stranger; insert into qlog_ticks (queue, schedule, tick) select unnest(array['q', '', 'none', repeat('q', 70000)]), 'forged', now();
	set role app; insert into qlog_ticks (queue, schedule, tick) values ('q', 'endless', 'infinity')});
is($node->sql($ticks), $all, 'rows that no runner can have written are left out');
is($node->sqlstate("begin; revoke select on qlog_ticks from public; set role reader; $ticks"), '42501', 'a REVOKE on the table closes the view');

my $standby = QlogNode->new('standby');
$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
is($standby->sql($ticks), '', 'a standby has no rows');
$_->stop foreach $standby, $node;

done_testing();
