# Handlers are set, dropped and given to other roles while they work, among kills and changes of the cap. No wake-up is lost.

use strict;
use warnings;

use QlogHandlerPools qw(prepare handle settle set_cap);
use QlogNode;
use QlogSize;
use Test::More;

my $seed = $ENV{QLOG_SEED} || int rand 1e9;
my $node = QlogNode->started('main');
my @roles = qw(ann bob cat);
my @queues = map { "q$_" } 1 .. 6;
my $pushed = 0;

note "QLOG_SEED=$seed";
srand $seed;

sub any_of
{
	my (@choices) = @_;

	return $choices[ rand @choices ];
}

sub set_handler
{
	my ($queue) = @_;

	return sprintf q{set role %s; select handler_set('%s', 'note', workers => %d, batch => %d)}, any_of(@roles), $queue, any_of(1 .. 4), any_of(1, 5);
}

sub push_some
{
	my ($queue) = @_;
	my $first = $pushed + 1;

	$pushed += any_of(1, 1, 3, 30);
	return sprintf q{select queue_push('%s', g::text, partition => %s, delay => '%d ms') from generate_series(%d, %d) g},
	  $queue, any_of('null', '(g % 3)::text'), any_of(0, 0, 20), $first, $pushed;
}

my @steps = (
	(\&push_some) x 8,
	(\&set_handler) x 3,
	sub { "select handler_drop('$_[0]')" },
	sub { "select queue_pause('$_[0]', 'pop'); select pg_sleep(0.005); select queue_resume('$_[0]')" },
	sub { "select queue_rename('$_[0]', 'away'); select queue_rename('away', '$_[0]')" },
	sub { handle('brief') . q{select queue_push('brief', '0') from generate_series(1, 9); select queue_drop('brief')} },
	sub { 'alter system set qlog.max_handler_workers = ' . any_of(0 .. 6) . '; select pg_reload_conf()' },
	sub { q{select pg_terminate_backend(min(pid)) from pg_stat_activity where backend_type = 'qlog } . any_of(qw(handler handler scheduler)) . q{'} },
	sub { q{select pg_cancel_backend(max(pid)) from pg_stat_activity where backend_type ~ '^qlog (handler|scheduler)'} });

prepare($node);
$node->sql("create role $_ login") foreach @roles;
foreach my $queue (@queues)
{
	$node->sql("select queue_create('$queue'); select queue_set('$queue', 'retry_limit', '-1');" . join '', map { "select queue_grant('$queue', '$_', 'all');" } @roles);
	$node->sql(set_handler($queue));
	$node->retry_at_once($queue);
}
$node->sql(any_of(@steps)->(any_of(@queues))) foreach 1 .. sized(120, 1000);

# Only the missing handlers are set again, so that nothing wakes the others.
$node->sql(set_handler($_)) foreach grep { !$node->sql("select count(*) from qlog_handlers where queue = '$_'") } @queues;
set_cap($node, 2);
ok($node->poll_sql(q{select count(distinct payload) from done where payload <> '0'}, $pushed), "all $pushed messages are handled");
ok(settle($node), 'all processes leave');
is($node->sql(q{select count(*) from done where payload <> '0'}), $pushed, 'each message was handled once');
ok($node->poll_sql(q{select count(*), sum(running) from qlog_handlers where state = 'idle'}, @queues . '|0'), 'all handlers are idle');
ok(!$node->log_contains('terminated by signal'), 'no process has crashed');
$node->stop;

done_testing();
