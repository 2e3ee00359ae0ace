# A dump that lacks the memory for its replay fails, and the server goes on.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

my $DELAYED = 100_000;
my $node = QlogNode->started('main', conf => ['fsync = off']);

new_database($node, $_) foreach qw(shop idle);
$node->safe_psql('shop', "select count(queue_push('mail', '1', delay => '1 h')) from generate_series(1, $DELAYED)");

# Begins a dump after whose snapshot the queues change, so that it needs a replay.
sub begin_busy_dump
{
	my $session = begin_dump($node, 'shop');

	$node->safe_psql('shop', q{select queue_push('mail', '2'); select queue_pop('mail', auto_ack => true)});
	return $session;
}

# Reads the messages in a process that may map only so many further megabytes, as under strict overcommit.
sub dump_within
{
	my ($megabytes) = @_;
	my $session = begin_busy_dump();
	my $pid = $session->value('select pg_backend_pid()');
	my ($kilobytes) = slurp_file("/proc/$pid/status") =~ /^VmData:\s+(\d+)/m;

	system_or_bail('prlimit', "--pid=$pid", '--data=' . ($kilobytes + 1024 * $megabytes) * 1024);
	return read_dump($session);
}

like(dump_within(16), qr/too little free memory/, 'a dump that can map no state fails');
is(dump_within(100), $DELAYED, "a dump that cannot map the server's ceiling takes a smaller one");
$node->stop;

SKIP:
{
	my $mock = PostgreSQL::Test::Utils::tempdir . '/meminfo';
	my $meminfo = slurp_file('/proc/meminfo');
	my $group = (split ' ', $))[0];
	my $script = "mount --bind '$mock' /proc/meminfo && exec unshare -U --map-user=$> --map-group=$group \"\$@\"";
	my @inside = ('unshare', '-Urm', 'sh', '-c', $script, 'sh');
	my $dump_with_free = sub {
		my ($megabytes, $database) = @_;

		truncate $mock, 0 or die $!;
		append_to_file($mock, $meminfo =~ s/^MemAvailable: +\K\d+/1024 * $megabytes/mer);
		return read_dump($database eq 'shop' ? begin_busy_dump() : begin_dump($node, $database));
	};

	append_to_file($mock, $meminfo);
	skip 'no file can be mounted here', 3 if system_log(@inside, 'true') != 0;
	system_or_bail(@inside, 'pg_ctl', '-w', '-D', $node->data_dir, '-l', $node->logfile, 'start');
	$node->_update_pid(1);
	$node->safe_psql('shop', 'select count(*) from qlog_queues');
	like($dump_with_free->(34, 'shop'), qr/too little free memory/, 'a dump stops once its state outgrows the free memory');
	is($dump_with_free->(1, 'idle'), 0, 'a database without queues needs no free memory');
	is($dump_with_free->(100, 'shop'), $DELAYED, 'a dump succeeds with 100 MB of free memory');
	$node->stop;
}

done_testing();
