# A cancel ends a statement that waits for a synchronous standby, and no timeout of the server ends a guard.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['qlog.default_replication = wal']);
my $duplicates = q{select count(queue_push('q', '1', dedup_id => i::text)) from generate_series(1, 3) i};

sub configure
{
	my ($name, $value) = @_;

	$node->sql("alter system set $name = '$value'; select pg_reload_conf()");
	$node->poll_sql("show $name", $value);
	return;
}

# Starts the statement, does something once it waits for the standby, and returns "output|errors and warnings".
sub interrupted
{
	my ($sql, $action) = @_;
	my ($out, $err) = ('', '');
	my $psql = IPC::Run::start([ 'psql', '-XAtq', '-v', 'VERBOSITY=sqlstate', '-d', $node->connstr('postgres'), '-c', $sql ],
		'<', \undef, '>', \$out, '2>', \$err, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));

	$node->poll_wait_event('SyncRep');
	$action->();
	$psql->finish;
	return "$out|$err" =~ s/\n//gr;
}

sub signal_waiter
{
	my ($function) = @_;

	return sub { $node->poll_sql("select $function(pid) from pg_stat_activity where wait_event = 'SyncRep' and backend_type = 'client backend'") };
}

$node->sql("create table t(n int); select queue_create('q'); $duplicates");
configure('synchronous_standby_names', 'absent');
$node->sql('checkpoint');    # the checkpointer publishes the setting
$node->wait_until(sub { ($node->sqlstate("set statement_timeout = '200ms'; $duplicates") // '') eq '57014' }, 'the standby to be required');

is(interrupted($duplicates, signal_waiter('pg_cancel_backend')), '|ERROR:  57014', 'one cancel ends the statement, without a warning');
ok(!$node->log_contains('already committed locally'), 'the log does not speak of a commit either');
is(interrupted(q{select queue_push('q', '2') is null}, signal_waiter('pg_cancel_backend')),
	'f|WARNING:  01000', 'after the commit, a cancel gives the warning of PostgreSQL');

# PostgreSQL's queue of waiting processes must not have a position twice. These duplicates rest on the same record,
# which the standby lacks. The title of a process shows the position that it waits for.
subtest 'duplicates of one push wait side by side' => sub {
	my @sessions = map { QlogWire->to($node) } 1 .. 3;
	my %positions;

	foreach my $session (@sessions)
	{
		my $title = '/proc/' . $session->pid . '/cmdline';
		my $position;

		$session->send_query($duplicates);
		$node->wait_until(sub { ($position) = slurp_file($title) =~ m{waiting for (\w+/\w+)} }, 'a duplicate to wait');
		$positions{$position} = 1;
	}
	is(scalar keys %positions, 3, 'each waits for a position of its own');

	foreach my $session (@sessions)
	{
		$node->sql('select pg_cancel_backend(' . $session->pid . ')');
		is($session->result->{error}, '57014', 'each waits until it is cancelled');
		$session->close;
	}
};

is( interrupted(
		$duplicates,
		sub {
			signal_waiter('pg_log_backend_memory_contexts')->();
			configure('synchronous_standby_names', '');
		}),
	'3|',
	'another interrupt is not taken for a cancel');

SKIP:
{
	skip 'transaction_timeout came with PostgreSQL 17', 1 if $node->sql('show server_version_num') < 170000;
	$node->sql('alter role current_user set transaction_timeout = 0');
	configure('qlog.log_flush_interval', '1s');
	$node->sql("alter system set transaction_timeout = '500ms'; select pg_reload_conf()");
	$node->sql(q{with r as (insert into t values (1)) select queue_push('q', '1'); select pg_sleep(0.02);} x 150);
	ok(!$node->log_contains('due to transaction timeout'), 'transaction_timeout ends no worker');
}

$node->stop;
done_testing();
