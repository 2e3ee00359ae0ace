# The option replication: what each value writes to the WAL, with each wal_level, and in copies of a stopped server.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogNode->started('x', init => { allows_streaming => 1 },
	conf => [ 'wal_level = minimal', 'max_wal_senders = 0', 'wal_keep_size = 128MB', 'autovacuum = off', 'wal_retrieve_retry_interval = 100ms' ]);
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
is(join(' ', map { travels($x, $_) } qw(auto wal none)), '0 1 0', 'with wal_level = minimal, only wal travels');

my $next_xid = 'select pg_snapshot_xmax(pg_current_snapshot())';
my $xid = $x->sql($next_xid);
$x->sql("select queue_push('wal', '1'); select queue_nack(lease_id) from queue_pop('wal'); select queue_ack(lease_id) from queue_pop('wal')");
is($x->sql($next_xid), $xid, 'and queue work alone takes no transaction id');
ok(!$x->log_contains($told), 'that server does not replicate');

$x->append_conf('postgresql.conf', "wal_level = replica\nmax_wal_senders = 4");
$x->restart;
is(join(' ', map { travels($x, $_) } qw(auto wal none)), '1 1 0', 'from its first start with wal_level = replica, auto travels too');
ok($x->log_contains($told), 'and the log says so');
$x->stop;
$x->backup_fs_cold('cold');

# Nothing has told the server of that copy.
my $depths = "select string_agg(queue || ' ' || depth, ', ' order by queue) from qlog_stat_queues where queue <> 'none'";
$x->start;
$x->sql("select count(queue_push('auto', '1')) from generate_series(1, 500); select queue_pop('auto', 50, auto_ack => true)");
my $standby = cold_copy('standby', has_streaming => 1);
$standby->start;
QlogLine::same($standby, $x, 'a copy of the stopped server follows it');
$standby->stop;

my $expected = $x->sql($depths);
$x->kill9_everything;
my $restored = cold_copy('restored');
system_or_bail('cp', glob($x->data_dir . '/pg_wal/0*'), $restored->data_dir . '/pg_wal');
$restored->set_recovery_mode;
$restored->append_conf('postgresql.conf', "restore_command = 'false'");
$restored->start;
$restored->poll_sql('select not pg_is_in_recovery()');
is($restored->sql($depths), $expected, 'rolled forward with the saved WAL, it has every message');
$restored->stop;

$x->append_conf('postgresql.conf', "wal_level = minimal\nmax_wal_senders = 0");
$x->start;
is(join(' ', map { travels($x, $_) } qw(auto none)), '1 0', 'a server that has replicated goes on doing so');

done_testing();
