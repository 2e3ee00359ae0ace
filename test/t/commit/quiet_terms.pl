# On a quiet server, a guard's term lasts about a second, so that its syncs do not outnumber those of the commits.
# Meanwhile the logs, the archive and a standby get the new work after each interval (doc/internals/protocol.md, G1).

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
use Test::More;

# Whoever writes a changed buffer flushes the WAL, so all pages must fit in the buffers.
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ 'autovacuum = off', 'shared_buffers = 32MB', 'bgwriter_lru_maxpages = 0' ]);
my $terms = q{select sum(passes) from qlog_stat_workers where role like 'guard%'};
my $pushed = 0;

$node->reset_settings;
$node->restart;
$node->sql(q{select queue_create('q'), queue_create('load')});
$node->guards;

# A slow machine has more time for terms, so their number is compared with the seconds that have passed.
{
	my $now = 'select extract(epoch from clock_timestamp())';
	my ($began, $before, $after, $ended) = split /\n/, $node->sql(qq{$now; $terms;
		do \$\$ begin for n in 1 .. 12 loop perform queue_push('load', '1'); commit; perform pg_sleep(0.2); end loop; end \$\$;
		$terms; $now});

	cmp_ok($after - $before, '<=', ($ended - $began) / 0.9 + 3, 'a light load has about one term a second');
}

# Lets a guard stop after the interval in which an asynchronous push has committed, and keeps the other processes from flushing.
# Returns a WAL position before that push, or nothing if a term has ended meanwhile.
sub try_stop_within_term
{
	my $mark = -s $node->logfile;
	my $guards = "select ($terms), count(*) from qlog_stat_workers where state = 'on guard'";

	# The guards stay for a while after this checkpoint, but have nothing left to confirm.
	$node->freeze('walwriter');
	$node->await_guard('load');
	$node->sql('checkpoint');
	$node->freeze('qlog checkpointer');
	$node->sql(q{alter system set qlog.debug_stop = 'guard-prolongs'; select pg_reload_conf()});

	my $before = $node->sql($guards);
	$pushed++;
	my $position = $node->sql(qq{select pg_current_wal_insert_lsn(); set synchronous_commit = off; select from queue_push('q', '$pushed')});
	my $has_stopped = sub { $node->log_contains('stopped at "guard-prolongs"', $mark) };

	$node->wait_until(sub { $has_stopped->() || logs_are_synced() }, 'a guard to see the push');
	return $has_stopped->() && $before =~ /\|1$/ && $node->sql($guards) eq $before ? $position : undef;
}

# The same, until it succeeds. Each attempt begins once so many standbys are streaming.
sub stop_within_term
{
	my ($standbys) = @_;
	my $position;

	$node->wait_until(
		sub {
			$node->poll_sql(q{select count(*) from pg_stat_replication where state = 'streaming'}, $standbys);
			$position = try_stop_within_term();
			kill_and_start() unless $position;
			return $position;
		},
		'a prolonged term');
	return $position;
}

sub logs_are_synced
{
	return $node->sql(q{select durable_seq >= (select min(seq) from qlog_state_digest('q')) from qlog_stat_log}) eq 't';
}

sub messages_of
{
	my ($server) = @_;

	return $server->sql(q{select count(*) from qlog_messages where queue = 'q'});
}

sub kill_and_start
{
	$node->kill9_everything;
	$node->append_conf('postgresql.auto.conf', "qlog.debug_stop = ''");
	$node->start;
	return;
}

{
	my $position = stop_within_term(0);

	ok(!logs_are_synced(), 'the logs are not synced within a term');
	is($node->sql("select pg_current_wal_flush_lsn() <= '$position'"), 't', 'without a WAL sender, the WAL is not flushed either');
	kill_and_start();
	is(messages_of($node), $pushed, 'the push was written to the logs, so it survives a kill');
}

# The archive takes a segment when it is switched.
{
	my $position = stop_within_term(0);
	my $end = $node->sql('select pg_switch_wal()');
	my ($records) = run_command([ 'pg_waldump', '-p', $node->data_dir . '/pg_wal', '-s', $position, '-e', $end ]);

	like($records, qr/^rmgr: custom.*UNKNOWN \(20\)/m, 'a segment that is switched within a term has a barrier');
	kill_and_start();
}

{
	my $standby = QlogLine::standby('standby', $node, 'wal_retrieve_retry_interval = 100ms');

	stop_within_term(1);
	QlogLine::same($standby, $node, 'a standby follows within a term');
	is(messages_of($standby), $pushed, 'the standby has the asynchronous push');
	ok(!logs_are_synced(), 'the logs are not synced for a standby');
	$standby->stop;
	$node->kill9_everything;
}

done_testing();
