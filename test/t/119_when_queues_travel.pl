# The option replication: what each value writes to the WAL, and each event that makes a server replicate.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogNode->started('x', init => { allows_streaming => 1 }, conf => [ 'autovacuum = off', 'wal_retrieve_retry_interval = 100ms' ]);
my $told = 'queues are replicated through the WAL from now on';
my $number = 0;

# Does a push to this queue put its payload into the WAL?
sub travels
{
	my ($node, $queue) = @_;
	my $word = 'payload' . ++$number . 'x';

	# Twice, since a page header may divide one.
	$node->sql(qq{select queue_push('$queue', '"$word $word"'); insert into t values (1)});
	return 0 + (index(slurp_file($node->data_dir . '/pg_wal/' . $node->sql('select pg_walfile_name(pg_current_wal_lsn())')), $word) >= 0);
}

sub cold_copy
{
	my ($name, @options) = @_;
	my $node = QlogNode->new($name);

	$node->init_from_backup($x, 'cold', @options);
	return $node;
}

$x->sql(qq{select queue_create('$_', '{"replication": "$_"}')}) foreach qw(auto wal none);
$x->sql('create table t(n int)');
is(join(' ', map { travels($x, $_) } qw(auto wal none)), '0 1 0', 'on a server that was never copied, only wal travels');

my $next_xid = 'select pg_snapshot_xmax(pg_current_snapshot())';
my $xid = $x->sql($next_xid);
$x->sql("select queue_push('wal', '1'); select queue_nack(lease_id) from queue_pop('wal'); select queue_ack(lease_id) from queue_pop('wal')");
is($x->sql($next_xid), $xid, 'queue work alone takes no transaction id');
$x->stop;
$x->backup_fs_cold('cold');

my %events = (
	slot => sub { $_[0]->sql("select pg_create_physical_replication_slot('s'); select pg_drop_replication_slot('s')") },
	backup => sub { $_[0]->sql("select pg_backup_start('b', true)") },
	walsender => sub { $_[0]->psql('postgres', 'IDENTIFY_SYSTEM', replication => 'true') },
	archive => sub { $_[0]->sql('alter system set archive_mode = on'); $_[0]->restart },
	synchronous => sub { $_[0]->sql("alter system set synchronous_standby_names = 's'; select pg_reload_conf()") });
foreach my $event (sort keys %events)
{
	my $node = cold_copy($event);

	$node->start;
	$node->sql('table qlog_queues');
	ok(!$node->log_contains($told), "$event: not before");
	$events{$event}->($node);
	$node->wait_until(sub { $node->log_contains($told) }, 'the change');
	$node->sql('alter system reset all');
	$node->kill9_everything;
	$node->start;
	is(join(' ', map { travels($node, $_) } qw(auto none)), '1 0', "$event: auto travels for good, and none does not");
	$node->stop;
}

$x->start;
travels($x, 'auto');
my $late = cold_copy('late', has_streaming => 1);
$late->start;
$late->poll_sql("select state = 'stopped' from qlog_stat_follower");
like($late->sql('select error from qlog_stat_follower'), qr/needs a new base backup/, 'a cold copy that has missed a push says so');
$late->promote;
is($late->sqlstate("select queue_pop('auto')"), '55000', 'and serves nothing after a promotion');

done_testing();
