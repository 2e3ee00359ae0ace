# A standby replays large transactions, purges and seeks in short holds of the state lock, as the primary does them.
# QLOG_HOLDS (10000; a multiple of 10000) is the number of objects.

use strict;
use warnings;

use QlogLine;
use Test::More;

my $n = $ENV{QLOG_HOLDS} || 10_000;
my $x = QlogLine::primary('x', 'archive_mode = off', 'log_statement = none', 'qlog.shards = 2',
	'max_locks_per_transaction = 500', 'qlog.state_memory = ' . (32_768 + int($n * 0.7)));

$x->sql($x->meter_function =~ s/pg_temp/public/r);
my $y = QlogLine::standby('y', $x);

# Runs the SQL on the primary. The standby must reach the same state without a long hold.
sub scene
{
	my ($name, $sql) = @_;

	$x->sql($sql);
	QlogLine::same($y, $x, $name);
	my ($steps, $caller, $us) = split /\|/, $y->sql('select steps, caller, max(cpu_us) over () from holds() order by 1 desc limit 1');
	cmp_ok($steps, '<', 50_000, "$name: the longest hold, in $caller, is short");
	diag("$name: $steps steps in $caller; $us us") if $ENV{QLOG_HOLDS};
	return;
}

my $fill = "select count(queue_push('q', '1')) from generate_series(1, $n)";
my $leases = "(select (select min(lease_id) from queue_pop('q', 10000 + 0 * i, lease => '1h')) from generate_series(1, $n / 10000) i) p(l)";
my $rewind = "select queue_seek('q', '', '', 0)";
my $spray = "select count(queue_push('q', '1', i::text)) from generate_series(1, $n / 2) i";

scene('a rollback of large leases', "$fill; begin; select count(l) from $leases; rollback");
scene('a seek', $rewind);
scene('acks and a seek in one transaction', "begin; select sum(queue_ack(l)) from $leases; $rewind; commit");
scene('a purge of retries', "select sum(queue_nack(l, retry_after => '1h')) from $leases; select queue_purge('q'); $fill");
scene('an unsubscribe', "select queue_subscribe('q', 'g', 'oldest'); select count(*) from queue_pop('q', 10000, 'g');
	select queue_unsubscribe('q', 'g', force => true)");
scene('a purge just after a large push', "$spray; select queue_purge('q')");
scene('a large push that also purges', "begin; $spray; select queue_purge('q'); commit");
is($y->sql("select ready from qlog_stat_queues where queue = 'q'"), $n / 2, 'its own messages survive');

scene('many definitions', "select count(queue_create('m' || i)), count(queue_subscribe('m' || i, 'g')) from generate_series(1, 1000) i");
scene('an exchange of names in different parts', "begin; select queue_rename('m1', 'm'), queue_rename('m999', 'm1'), queue_rename('m', 'm999');
	select count(queue_purge('m' || i)) from generate_series(1, 100) i; commit");

my $z = QlogLine::standby('z', $y);
QlogLine::same($z, $x, 'a second standby');
$z->sql('select from holds()');
$x->stop;
$y->promote;
$y->sql("select queue_push('o', '1')");
QlogLine::same($z, $y, 'a promotion');
cmp_ok($z->sql("select max(steps) from holds() where caller ~ 'follower'"), '<', 3000, 'it is applied in short holds');

done_testing();
