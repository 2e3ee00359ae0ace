# Pushes that meet a cancel, a pause, a drop, other pushes or a crash in the middle of their commit.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('pushes', conf => ['log_statement = none']);
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';

sub push_sql { my $queue = shift; return join '', map { "select queue_push('$queue', '$_');" } @_; }
sub payloads { return $node->sql(qq{select string_agg(payload::text, '' order by "position") from queue_peek('$_[0]')}); }

sub resume
{
	append_to_file($go_on, '');
	$_->finish for @_;
	unlink $go_on;
	return;
}

$node->sql("select queue_create('$_');" . push_sql($_, 0, 0)) for qw(q paused dropped crash many);

# A cancel or a termination comes too late for a push whose commit has begun.
my @owners = map { $node->stop_at('commit-event-before-append', push_sql('q', $_)) } 1 .. 3;
$node->sql('set synchronous_commit = off;' . push_sql('q', 4));
$node->sql(q{select pg_cancel_backend(min(pid)), pg_terminate_backend(max(pid)) from pg_stat_activity where query like 'select queue_push%'});
resume(@owners);
my $served = payloads('q');
is(join('', sort split //, $served), '001234', 'each message is there once');

# A credit from before a pause or a drop is good, and no later one is given.
my $late = $node->stop_at('commit-event-before-append', push_sql('paused', 1));
$node->sql(q{select queue_pause('paused', 'push')});
resume($late);
is($node->sqlstate(push_sql('paused', 2)), '55000', 'a push after the pause is refused');
is(payloads('paused'), '001', 'the push before it has committed');

my $log = $node->log_dir(3);
ok(-d $log, 'a queue has a log');
$node->sql(q{select queue_drop('dropped')});
ok($node->wait_until(sub { $node->sql('select qlog_checkpoint()'); !-d $log }), 'which is removed after the drop');

# Eight clients number their messages.
my $script = $node->basedir . '/push.sql';
append_to_file($script, "\\set n :n + 1\nselect queue_push('many', json_build_array(:client_id, :n))");
command_like([ qw(pgbench -n -c 8 -t 150 -D n=0 -f), $script, $node->connstr('postgres') ], qr{1200/1200}, 'concurrent pushes');

# The server dies while two pushes have their credit and no seq.
my @doomed = map { $node->stop_at('commit-event-before-append', push_sql('crash', $_)) } 1, 2;
$node->kill9_everything;
$_->finish for @doomed;
$node->start;
$node->sql(push_sql('crash', 3));
is(payloads('crash'), '003', 'pushes without a seq leave nothing behind');
is(payloads('q'), $served, 'committed ones are replayed in their order');
is( $node->sql(q{select count(*), count(*) filter (where n = rank) from (
		select (payload->>1)::int as n, rank() over (partition by payload->>0 order by "position")
		from queue_pop('many', 2000) where "position" >= 2) s}),
	'1200|1200', 'the messages of each client are complete and in order');

$node->stop;

done_testing();
