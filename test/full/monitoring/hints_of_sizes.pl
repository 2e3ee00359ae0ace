# The findings that need much data: their hints are true and harmless, and they end with their causes.
# Only in a release run: it fills the state memory, the filter of dedup ids and the checkpoint store.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogHints;
use QlogLine;
use Test::More;

my $node = hints_server(@QlogHints::PRIMARY, 'qlog.state_memory = 4MB', 'qlog.max_state_memory = 24MB',
	'qlog.dedup_memory = 1MB');
my $q = $QlogHints::QUEUE;
my $standby = QlogLine::standby('standby', $node, 'qlog.max_state_memory = 5MB');

sub restart_with
{
	my ($server, $setting, $value) = @_;

	$server->sql("alter system set $setting = '$value'");
	return $server->restart;
}

sub ceiling_of
{
	my ($server) = @_;
	my $detail = $server->sql(q{set role watcher; select detail from qlog_check_setup() where name = 'memory_growth'});

	return $detail =~ /up to (\d+) MB/ ? "$1MB" : $detail;
}

subtest 'copies_need_memory' => sub {
	stage();
	push_many(2000, q{delay => '30 days'}) foreach 1 .. 30;

	my ($setting, $size) = hint_of('copies_need_memory') =~ /superuser set ([\w.]+) to at least (\d+MB) and restart/;

	ok($standby->poll_sql("select error ~ '$setting' from qlog_stat_follower"), 'the small standby cannot follow');
	is(join(' ', map { ceiling_of($_) } $node, $standby), '24MB 5MB', 'a monitor sees the ceiling of each server');
	harmless('raising its ceiling', sub { restart_with($standby, $setting, $size) });
	is(ceiling_of($standby), $size, 'it has the size of the hint');
	produces_ok();
	QlogLine::same($standby, $node, 'that is enough');

	restart_with($standby, $setting, '24MB');
	stage();
	ended('copies_need_memory', 'with the waiting work');
};

subtest 'limit_dedup_memory' => sub {
	my $is_near = q{select ratio > 0.75 from qlog_limits where resource = 'dedup_memory'};
	my $ids = 0;

	# The smallest filter has room for most of a million ids.
	stage();
	until ($node->sql($is_near) eq 't')
	{
		die 'the filter does not fill' if $ids > 2_000_000;
		push_many(10_000, "dedup_id => ($ids + n)::text");
		as('app', "select count(*) from queue_pop($q, 10000, auto_ack => true)");
		$ids += 10_000;
	}

	my ($setting) = hint_of('limit_dedup_memory') =~ /^Raise ([\w.]+) and restart, on the standbys first\..* superuser/;

	harmless('raising it', sub { restart_with($_, $setting, '8MB') foreach $standby, $node });
	ended('limit_dedup_memory', 'with more memory');
	harmless('repeating a remembered id', sub { push_many(10, "dedup_id => ($ids / 10 * n)::text") });
	produces_ok();
	QlogLine::same($standby, $node, 'the standby');
};

$standby->stop;

subtest 'limit_checkpoint_store and pushes_refused' => sub {
	my $keys = 0;

	stage();
	$node->sql(q{alter system set qlog.checkpoint_max_size = '2MB'});
	$node->restart;
	until (defined $node->sqlstate('select qlog_checkpoint()'))
	{
		die 'the store does not fill' if $keys > 200_000;
		$node->sqlstate("select count(queue_push($q, '1', ($keys + n)::text)) from generate_series(1, 500) n");
		$keys += 500;
	}
	like(hint_of('pushes_refused'), qr/If the store is full, let a superuser raise qlog.checkpoint_max_size/,
		'the hint');
	is($node->sqlstate("select queue_push($q, '1')"), '53100', 'pushes are refused');
	is(as('app', "select count(*) from queue_pop($q, auto_ack => true)"), 1, 'consumers work');

	my ($setting) = hint_of('limit_checkpoint_store') =~ /^Raise ([\w.]+) and reload\..* superuser/;

	harmless('raising it', sub { $node->sql("alter system set $setting = '1GB'; select pg_reload_conf()") });
	ended($_, 'with a larger store') foreach qw(limit_checkpoint_store pushes_refused);
	produces_ok();
};

$node->stop;
done_testing();
