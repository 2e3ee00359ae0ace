# The postmaster alone is killed: its children end, also those that wait in a COMMIT for a lock or for the leader of group commit
# that will never come, and the next start succeeds.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;
use Time::HiRes qw(usleep);

my $node = QlogNode->started('main', conf => [ "qlog.log_flush_interval = '50ms'", 'max_connections = 40' ]);

$node->sql(q{select queue_create('q'); create table t(n int)});

# Kills the postmaster alone; returns its children.
sub orphan
{
	my $postmaster = $node->postmaster_pid;

	# A child that it forked after the listing would not be waited for.
	kill 'STOP', $postmaster;
	$node->wait_until(sub { (QlogNode::_stat($postmaster))[0] eq 'T' }, 'the postmaster to stop');
	my @children = grep { $_ != $postmaster } QlogNode::process_tree($postmaster);

	kill 'KILL', $postmaster;
	$node->wait_until(sub { !QlogNode::process_alive($postmaster) }, 'the postmaster to die');
	return @children;
}

sub start_again
{
	$node->{_pid} = undef;
	$node->_remove_stale_locks;
	$node->start;
	return;
}

# A session that runs SQL and waits.
sub session
{
	my ($sql) = @_;

	return IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', $sql ], '<', \undef, '>', \my $out, '2>', \my $err);
}

foreach my $point ('after-write-before-sync', 'after-reserve')
{
	# A worker that ran could sync for the first session, which would then never lead.
	$node->guards;
	$node->freeze($_) foreach 'qlog guard', 'qlog checkpointer';

	# Whoever leads stands still for ever: in a sync, or waiting for an entry that is never filled; others follow.
	my @stopped = ($node->stop_at($point, q{select queue_push('q', '1')}));
	$node->thaw;
	my ($standing) = $node->sql(q{select pid from pg_stat_activity where state = 'active' and query like '%queue_push%' and pid <> pg_backend_pid()});
	push @stopped, session(q{select queue_push('q', '2')}) for 1 .. 3;
	push @stopped, session(q{begin; insert into t values (1); select queue_push('q', '3'); commit}) for 1 .. 2;
	$node->wait_until(
		sub { $node->sql(q{select count(*) >= 3 from pg_stat_activity where query like '%queue_push%' and pid <> pg_backend_pid() and wait_event is not null}) eq 't' },
		'sessions to wait');
	my @children = grep { $_ != $standing } orphan();
	$node->wait_until(sub { !grep { QlogNode::process_alive($_) } @children }, "$point: the others to end");
	ok(QlogNode::process_alive($standing), "$point: who waited for a process that stands still has ended without it");
	kill 'KILL', $standing;
	$node->wait_until(sub { !QlogNode::process_alive($standing) }, 'the last one to die');
	eval { $_->finish } foreach @stopped;
	start_again();
	is($node->sql(q{select count(*) from t}), $node->sql(q{select count(*) from queue_peek('q', batch => 100) where payload::text = '3'}), "$point: rows and messages agree");
}

# Under load, many times.
my $script = "$PostgreSQL::Test::Utils::tmp_check/load.sql";
open(my $fh, '>', $script) or die $!;
print $fh q{
begin;
insert into t values (:client_id);
select queue_push('q', json_build_object('n', :client_id, 'pad', repeat('x', 200 + 10000 * (:client_id % 2)))::text);
commit;
select queue_push('alone', '1');
begin;
select queue_ack(lease_id) from queue_pop('alone', 5);
insert into t values (-1);
commit;
};
close $fh;
$node->sql(q{delete from t; select queue_purge('q'); select queue_create('alone')});
foreach my $round (1 .. 8)
{
	my $load = IPC::Run::start([ 'pgbench', '-n', '-c', 8, '-T', 600, '-f', $script, $node->connstr('postgres') ],
		'<', \undef, '>', \my $out, '2>', \my $err);
	my $rows = $node->sql('select count(*) from t');

	$node->poll_sql("select count(*) > $rows + 50 from t");
	my @children = orphan();
	$node->wait_until(sub { !grep { QlogNode::process_alive($_) } @children }, "round $round: all to end");
	eval { $load->finish };
	start_again();
	is($node->sql('select count(*) from t where n >= 0'),
		$node->sql(q{select count(*) from queue_peek('q', batch => 1000000)}), "round $round: the next start succeeds, rows and messages agree");
}

done_testing();
