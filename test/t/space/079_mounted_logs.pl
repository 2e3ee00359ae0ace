# The first and the last shared log are mount points. Each device is watched and has a reserve, the fullest stops all pushes, and
# qlog_devices says which it is. long/039_mounted_logs has real disks, with a missing mount, a power cut and a standby.

use strict;
use warnings;

use QlogSmallDisk '32m', 'qlog/qlog/q1' => '16m', 'qlog/qlog/q3' => '12m';
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $RESERVE = 2 * 1024 * 1024;
my $RESERVE_NAME = 'pgsql_tmp.qlog_reserve';
my $dir = QlogSmallDisk::directory() . '/qlog';
my $node = QlogNode->started('main',
	conf => [ 'qlog.shards = 3', 'qlog.segment_size = 1MB', 'qlog.disk_reserve = 2MB', 'qlog.disk_high_pct = 85', 'qlog.disk_low_pct = 80' ]);

$node->sql(q{select queue_create('q' || i, '{"lease": "1 day"}') from generate_series(1, 3) i;
	select count(queue_push(queue, i::text)) from qlog_queues, generate_series(1, 100) i;
	create role watcher in role pg_monitor; create role other});
my %queue_in = split /[|\n]/, $node->sql(q{select substr(directory, 6), queue from qlog_queues});
is($node->sql('select directory, shared_logs from qlog_devices'), $node->qlog_dir . '|{qlog/q1,qlog/q2,qlog/q3}', 'without mounts there is one device');
$node->stop;

system_or_bail('cp', '-a', $node->qlog_dir . '/.', $dir);
system_or_bail('rm', '-r', $node->qlog_dir);
mkdir "$dir/qlog/$_/lost+found" or die "lost+found: $!" foreach qw(q1 q3);

# A log that was on a device of its own before has brought its reserve along.
system_or_bail('cp', "$dir/$RESERVE_NAME", "$dir/qlog/q2");
$node->append_conf('postgresql.conf', "qlog.data_directory = '$dir'");
$node->start;

sub stopping { return $node->sql('select shared_logs from qlog_devices where stops_pushes') }
sub messages { return $node->sql('select count(*) from qlog_messages') }

sub refusal
{
	my (undef, undef, $err) = $node->psql('postgres', "\\set VERBOSITY verbose\nbegin; select queue_push('$queue_in{q2}', '1'); commit");

	return $err;
}

sub df
{
	my ($log) = @_;
	my ($output) = run_command([ 'df', '-B1', '--output=used,avail', "$dir/qlog/$log" ]);

	return $output =~ /(\d+)\s+(\d+)/;
}

# The ballast lies in lost+found, where it is no stray.
sub fill
{
	my ($log, $pct) = @_;
	my $ballast = "qlog/qlog/$log/lost+found/ballast";

	QlogSmallDisk::ballast($ballast, 0);
	my ($used, $free) = df($log);
	QlogSmallDisk::ballast($ballast, $pct == 100 ? 'rest' : ($used + $free) * $pct / 100 - $used);
	return;
}

$node->poll_sql('select directory, shared_logs, reserve_bytes, stops_pushes from qlog_devices',
	"$dir|{qlog/q2}|$RESERVE|f\n$dir/qlog/q1|{qlog/q1}|$RESERVE|f\n$dir/qlog/q3|{qlog/q3}|$RESERVE|f");
is(-s "$dir/qlog/$_/$RESERVE_NAME", $RESERVE, "the device of $_ has a reserve") foreach qw(q1 q3);
ok(!-e "$dir/qlog/q2/$RESERVE_NAME", 'a log on the first device has none');
$node->wait_until(sub { $node->sql(q{select used_bytes, free_bytes from qlog_devices where shared_logs = '{qlog/q3}'}) eq join '|', df('q3') },
	'the view to agree with df');
is($node->sql('set role watcher; select count(*) from qlog_devices'), 3, 'pg_monitor reads the view');
is($node->sqlstate('set role other; select * from qlog_devices'), '42501', 'another role does not');

# Pushes are refused above 85 percent, and accepted again at 80.
fill('q1', 83);
is(refusal(), '', 'between the limits, pushes go on');
is(stopping(), '', 'and no device stops them');
fill('q3', 90);
$node->poll_sql('select pushes_refused from qlog_stat_log', 't');
like(refusal(), qr{53100.*The file system of "\Q$dir\E/qlog/q3" is filled to more than 85 %}s, 'the fullest device stops the pushes to other logs too');
is($node->sql(q{select round(used_pct) from qlog_devices where shared_logs = '{qlog/q3}'}), 90, 'the view has its percentage');
is(stopping(), "{qlog/q1}\n{qlog/q3}", 'both devices must fall to the low limit');
like($node->sql(q{select detail from qlog_check_setup() where detail like '%pushes are refused%'}), qr{/qlog/q3" is more than 85%}, 'the check names the fullest');
like($node->sql(q{select detail from qlog_health where finding = 'pushes_refused'}),
	qr{space\. The file system of "\Q$dir\E/qlog/q1" needs more room\. The file system of "\Q$dir\E/qlog/q3" needs more room\.$}, 'qlog_health names both');
is($node->sql(q{select hint from qlog_health where finding = 'limit_disk'}), qq{Make room on the file system that holds "$dir/qlog/q3".}, 'and the fullest');
is($node->sql(q{select disk_free < 2 * 1024 * 1024 from qlog_stat_log}), 't', 'disk_free is that of the device with the least');
fill('q3', 50);
is(stopping(), '{qlog/q1}', 'the other device still stops the pushes');
like(refusal(), qr{Make room on the file system that holds "\Q$dir\E/qlog/q1"}, 'and the hint names it');
fill('q1', 50);
$node->poll_sql('select pushes_refused from qlog_stat_log', 'f');
is(refusal(), '', 'with room, pushes go on');

# Dead letters are written to the log of their queue, so they need the reserve of that device.
my $queue = $queue_in{q3};
$node->sql("select count(queue_push('$queue', to_json(string_agg)::text))
	from (select string_agg(md5(i || '/' || j), '') from generate_series(1, 100) i, generate_series(1, 600) j group by i) s");
$node->sql('alter system set qlog.disk_high_pct = 100');
$node->reload;
$node->poll_sql('show qlog.disk_high_pct', '100');
fill('q3', 100);
my $reserves = 'select shared_logs from qlog_devices where reserve_bytes < ' . $RESERVE;
my $rejected = 0;
while ($rejected < 200 && $node->sql($reserves) eq '')
{
	$node->sql("select queue_reject(min(lease_id)) from queue_pop('$queue', 10)");
	$rejected += 10;
}
is($node->sql($reserves), '{qlog/q3}', 'only the reserve of the full device is used');
is($node->sql('select count(*) from qlog_dead_letters'), $rejected, 'no dead letter is lost');
is(stopping(), '{qlog/q3}', 'the full device stops the pushes');
like(refusal(), qr{53100.*The file system of "\Q$dir\E/qlog/q3" is full}s, 'the error names it');
like($node->sql(q{select detail from qlog_health where finding = 'pushes_refused'}), qr{space\. The file system of "\Q$dir\E/qlog/q3" needs more room\.$},
	'so does qlog_health');
my $count = messages();
$node->kill9_everything;
$node->start;
is(messages(), $count, 'after a crash, the server starts with the full device');
fill('q3', 0);
$node->poll_sql('select pushes_refused, disk_reserve from qlog_stat_log', "f|$RESERVE");
ok(!$node->log_contains("are not qlog's"), 'neither a reserve nor lost+found is a stray');

# A mount point without its device is an empty directory. The commits that recovery must replay have parts in other logs too.
$node->sql('alter system set qlog.checkpoint_timeout = "1h"');
$node->restart;
$node->sql("select count(queue_push(queue, '1')) from qlog_queues") foreach 1 .. 3;
$count += 9;
$node->kill9_everything;
my $aside = PostgreSQL::Test::Utils::tempdir();
my $mark = -s $node->logfile;
system_or_bail('mv', glob("$dir/qlog/q1/*"), $aside);
$node->start;
is($node->sqlstate("select queue_push('$queue_in{q2}', '1')"), 'XX001', 'without one of the devices, no queue is served');
ok($node->log_contains('qlog/q1/', $mark), 'the server log names the lost log');
$node->stop;
is_deeply([ glob "$dir/qlog/q1/*" ], [], 'nothing is written into the mount point');
system_or_bail('mv', glob("$aside/*"), "$dir/qlog/q1");
$node->start;
is(messages(), $count, 'with the device, all messages are back');
is($node->sql('select * from qlog_verify()'), '', 'the logs have no damage');
$node->stop;

$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->start;
is( $node->sql("select path, action from qlog_remove_files(dry_run => false, force => true, directory => '$dir')"),
	"$dir/qlog|kept: holds a mount point\n$dir|deleted", 'qlog_remove_files leaves the mount points');
is((run_command([ 'find', $dir, '-type', 'f', '!', '-name', 'ballast' ]))[0], '', 'and deletes the files in them');
$node->stop;

done_testing();
