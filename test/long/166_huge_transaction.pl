# The peak memory of a backend whose transaction pushes to a partition for each row, with the default settings.
#
# QLOG_BULK_ROWS (250000) sets the size. A million rows make a transaction of more than 4 GB, and need 15 GB of disk.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $rows = $ENV{QLOG_BULK_ROWS} || 250_000;
my $node = QlogNode->started('huge',
	conf => [ 'qlog.state_memory = ' . (100_000 + 2 * $rows), "max_wal_size = '4GB'" ]);

# Run SQL in a new session, and check the peak of its private memory. PostgreSQL itself may need `$more` kB.
sub peak_ok
{
	my ($what, $more, $sql) = @_;
	my ($out, $peak) = ('', 0);
	my $session = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', 'select pg_backend_pid()', '-c', $sql ], '>', \$out);

	$session->pump until $out =~ /\n/;
	my ($pid) = $out =~ /^(\d+)/;
	while (my ($kb) = (eval { slurp_file("/proc/$pid/status") } // '') =~ /^RssAnon:\s+(\d+)/m)
	{
		$peak = $kb if $kb > $peak;
		select undef, undef, undef, 0.01;
	}
	ok($session->finish, "$what: committed");
	ok($peak > 0 && $peak < 64 * 1024 + $more, sprintf('%s: %d rows, peak %.0f MB', $what, $rows, $peak / 1024));
	return;
}

# The old and the new row together have 4,300 bytes. A queue with privileges keeps them in the cache of names.
$node->sql(qq{create unlogged table t as select i as id, 0 as v, repeat('x', 2150) as filler from generate_series(1, $rows) i;
	create role reader; select queue_create('outbox'); select queue_grant('outbox', 'reader', 'pop');
	create trigger o after update on t for each row execute function queue_push_row('outbox', 'id')});
peak_ok('the outbox trigger', $rows * 0.02, 'update t set v = 1');
is($node->sql("select ready from qlog_stat_queues where queue = 'outbox'"), $rows, 'each row has its message');

peak_ok('a new queue, dedup ids and delays', 0,
	q{select queue_create('new'); select count(queue_push('new', '1', 'p' || id, dedup_id => id::text, delay => '1 day')) from t});
is($node->sql("select delayed from qlog_stat_queues where queue = 'new'"), $rows, 'each row has its delayed message');
is($node->sql('select sum(partitions) from qlog_queues'), 2 * $rows + 2, 'all partitions are there');
$node->stop('immediate');

done_testing();
