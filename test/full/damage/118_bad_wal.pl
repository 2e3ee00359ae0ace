# WAL records of qlog with bad bodies stop neither redo nor the server. The follower says where and why it has stopped.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogWire;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off');
my $y = QlogLine::standby('y', $x);
my $seed = $ENV{QLOG_SEED} || 1;

note "seed $seed";
srand $seed;
$x->sql("create function insert_record(int, bytea) returns void as 'qlog', 'qlog_debug_wal' language c strict");
QlogLine::joint($x, 1 .. 3);
$x->sql("select queue_push('o', '1'); select queue_pop('o')");
QlogLine::same($y, $x, 'before');

$x->sql("select insert_record(16, '\\x01000101ff')");
QlogLine::joint($x, 4);
$y->poll_sql("select state = 'stopped' from qlog_stat_follower");
like($y->sql('select error from qlog_stat_follower'), qr{WAL record is too short: replication/stash\.\w{16} at byte \d+}, 'file, place and reason');
is($y->sqlstate("select queue_peek('q')"), 'XX001', 'no stale queue is served');

$y->sql('alter system set qlog.allow_gap = on; select pg_reload_conf()');
$y->poll_sql("select state = 'following' from qlog_stat_follower");
QlogLine::same($y, $x, 'with the bad record given up');

# Real bodies, cut, lengthened or changed, under any kind.
my @bodies;
foreach my $bytes (map { slurp_file($_) } glob $y->qlog_dir . '/replication/stash.*')
{
	for (my $at = 56; $at + 32 <= length $bytes; $at += 32 + length $bodies[-1][1])
	{
		my ($len, $kind) = unpack 'VV', substr $bytes, $at, 8;
		push @bodies, [ $kind, substr $bytes, $at + 32, $len ];
	}
}
cmp_ok(scalar @bodies, '>=', 6, 'there are real records to begin with');
$x->sql(join '', map {
	my ($kind, $body) = @{ $bodies[ rand @bodies ] };

	substr($body, rand length $body, rand() < 0.8 ? 1 : rand 200) = chr rand 256 foreach 0 .. rand 3;
	sprintf "select insert_record(%d, '\\x%s');\n", rand() < 0.8 ? $kind : 16 * int rand 16, unpack 'H*', $body;
} 1 .. 2000);
foreach my $n (5, 6)
{
	QlogLine::joint($x, $n);
	QlogLine::replayed($y, $x);
	$y->poll_sql("select error is not null or lag_bytes = 0 from qlog_stat_follower");
	is($y->sql('select count(*) from t'), $n, 'the tables go on');
	$y->restart;
}
unlike(slurp_file($y->logfile), qr/terminated by signal|PANIC|TRAP/, 'no process has crashed');

done_testing();
