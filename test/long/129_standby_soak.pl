# A standby under 50 minutes of load (QLOG_SECONDS), killed 20 times (QLOG_ROUNDS). Its stash stays small, and its disk shrinks with retention.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogMixed;
use Test::More;

my $seconds = $ENV{QLOG_SECONDS} || 3000;
my $rounds = $ENV{QLOG_ROUNDS} || 20;
my $x = QlogLine::primary('x', "qlog.retention_naptime = '1s'", 'archive_mode = off', 'log_statement = none', "qlog.segment_size = '16MB'");
my $y = QlogLine::standby('y', $x);
my $load = QlogMixed->new($x, pause => 0.1);
my $began = time;

sub log_mb { return $_[0]->sql('select sum(bytes)::bigint >> 20 from qlog_files') }

$x->sql(q{select queue_create('bulk', '{"retention": "60 s", "compression_level": 0}')});
my $bulk = QlogWire->to($x);
$bulk->send_query(q{do $$ begin loop
	perform queue_push('bulk', repeat('x', 100000)::bytea) from generate_series(1, 10); commit; perform pg_sleep(1); end loop; end $$});
foreach my $round (1 .. $rounds)
{
	$load->start($x);
	sleep 1 while time < $began + $seconds * $round / $rounds;
	$y->kill9_everything;
	$y->start;
	$load->stop;
	QlogLine::same($y, $x, "restart $round");
	my $stash = $y->sql('select stash_bytes >> 20 from qlog_stat_follower');
	note sprintf 'after %d s: stash %d MB, logs %d MB on the standby and %d MB on the primary', time - $began, $stash, log_mb($y), log_mb($x);
	$y->poll_sql('select stash_bytes <= 64 << 20 from qlog_stat_follower');
}
$x->sql('select pg_terminate_backend(' . $bulk->pid . "), queue_set('bulk', 'retention', '1 s')");
$_->poll_sql("select * from qlog_files where queue = 'bulk' and state not in ('active', 'ahead')", '') foreach $x, $y;
note $_->sql("select file, bytes, state from qlog_files where queue = 'bulk'") foreach $x, $y;
note sprintf '%d MB pushed; at rest the logs have %d MB on the standby and %d MB on the primary',
  $x->sql("select pushed / 10 from qlog_stat_queues where queue = 'bulk'"), log_mb($y), log_mb($x);
$x->stop;
$y->promote;
$load->check($y, 'promoted');
$load->drain($y);

done_testing();
