# Log directories change places, as devices can at a boot. The start is refused and changes no log, whatever it is allowed to give up.
# With the directories back in place, the queues agree with a twin table.

use strict;
use warnings;

use Digest::MD5 qw(md5_hex);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $SETUP = q{create table twin (queue text, payload int); create sequence numbers;
	select queue_create('q' || i, jsonb_build_object('replication', case i when 1 then 'none' else 'wal' end)) from generate_series(1, 3) i};

sub server
{
	my ($name, @conf) = @_;
	my $node = QlogNode->started($name, init => { allows_streaming => 1 },
		conf => [ 'fsync = off', 'qlog.segment_size = 1MB', 'qlog.checkpoint_timeout = 1h', @conf ]);

	$node->sql($SETUP);
	return $node;
}

# Pushes so many messages to the queue in this log, and adds them to the twin.
sub fill
{
	my ($node, $log, $count) = @_;

	$node->sql(qq{with added as (insert into twin select queue, nextval('numbers') from qlog_queues, generate_series(1, $count)
		where directory = 'qlog/q$log' returning *) select count(queue_push(queue, payload::text)) from added});
	return;
}

sub agrees
{
	my ($node, $name, $where) = @_;

	$where //= 'true';
	is($node->sql("select queue, payload from qlog_messages where $where order by queue collate \"C\", payload::text::int"),
		$node->sql("select * from twin where $where order by queue collate \"C\", payload"), "$name: the queues agree with the twin");
	return;
}

sub swap
{
	my ($one, $other) = @_;

	rename($one, "$one.aside") && rename($other, $one) && rename("$one.aside", $other) or die "rename: $!";
	return;
}

sub logs
{
	my ($node) = @_;

	return join "\n", map { "$_ " . md5_hex(slurp_file($_)) } sort glob $node->qlog_dir . '/qlog/*/*';
}

sub refusal
{
	my (undef, undef, $error) = $_[0]->psql('postgres', "\\set VERBOSITY verbose\nselect count(*) from qlog_messages");

	return $error;
}

# Starts a stopped server with two directories swapped, runs $meanwhile, and starts it again with both in their places.
sub start_swapped
{
	my ($node, $name, $one, $other, $detail, $meanwhile) = @_;

	swap($one, $other);
	my $before = logs($node);
	$node->start;
	like(refusal($node), qr/55000: qlog is out of service\nDETAIL:  $detail.*\nHINT:  Devices may be mounted in each other's places/,
		"$name: the start is refused, and names the directory");
	$meanwhile->() if $meanwhile;
	$node->stop;
	is(logs($node), $before, "$name: no log has changed");
	swap($one, $other);
	$node->start;
	return;
}

sub belongs { return qr/Directory "qlog\/q$_[0]" holds a file that belongs in "qlog\/q$_[1]"/ }

# A file that has no record yet does not show whose it is, so the start may name either of the two directories.
sub either
{
	my ($one, $other) = (belongs(@_[ 0, 1 ]), belongs(@_[ 1, 0 ]));

	return qr/$one|$other/;
}

# ---- shared logs ----

my $shared = server('shared', 'qlog.shards = 3');
fill($shared, 1, 100);
fill($shared, 2, 40);
$shared->stop;
start_swapped($shared, 'idle logs', $shared->log_dir(1), $shared->log_dir(2), belongs(1, 2));
agrees($shared, 'idle logs');

$shared->stop;
start_swapped($shared, 'an empty log', $shared->log_dir(1), $shared->log_dir(3), belongs(3, 1));
agrees($shared, 'an empty log');

fill($shared, $_, 10 * $_) foreach 1 .. 3;
$shared->kill9_everything;
$shared->append_conf('postgresql.conf', 'qlog.allow_gap = on');
start_swapped($shared, 'a crash, with qlog.allow_gap', $shared->log_dir(2), $shared->log_dir(3), either(2, 3),
	sub {
		like($shared->sql('select action from qlog_repair(NULL)'), qr/\Athe start is refused: directory[^\n]*\z/, 'a repair has nothing to propose');
		is($shared->sqlstate('select * from qlog_repair(NULL, false)'), '55000', 'and is refused');
		like((run_command([ 'psql', '-X', '-d', $shared->connstr('postgres'), '-c', q{select pg_backup_start('b', true)} ]))[1],
			qr/WARNING:  a base backup of this server lacks files.*"qlog\/q[23]" holds a file/s, 'a backup is warned');
	});
agrees($shared, 'a crash');
$shared->append_conf('postgresql.conf', 'qlog.allow_gap = off');

$shared->stop;
start_swapped($shared, 'the system log', $shared->log_dir(0), $shared->log_dir(1), belongs(0, 1));
agrees($shared, 'the system log');

# ---- a standby ----

$shared->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($shared, 'base', has_streaming => 1);
$standby->start;
fill($shared, $_, 5) foreach 1 .. 3;
$shared->wait_for_catchup($standby);
agrees($standby, 'the standby', "queue <> 'q1'");
$standby->stop;
start_swapped($standby, 'a standby', $standby->log_dir(2), $standby->log_dir(3), either(2, 3),
	sub {
		like($standby->sql(q{select hint from qlog_health where finding = 'standby_lacks_queues'}), qr/^Devices may be mounted/, 'it needs no rebuild');
		fill($shared, $_, 5) foreach 1 .. 3;
		$shared->wait_for_catchup($standby);
	});
$standby->promote;
agrees($standby, 'the promoted standby', "queue <> 'q1'");
$standby->stop;

# ---- a log for each queue, and the same log of another cluster ----

my $own = server('own');
fill($own, $_, 30 * $_) foreach 1 .. 3;

# Those commits may be only in the WAL so far, and logs without a record cannot be told apart.
# A push without rows to the unreplicated queue returns only when its log file has the record.
$own->sql(q{insert into twin values ('q1', 0)});
$own->sql(q{select queue_push('q1', '0')});
$own->kill9_everything;
start_swapped($own, 'logs that the checkpoint does not know yet', $own->log_dir(1), $own->log_dir(3), either(1, 3));
agrees($own, 'logs of single queues');

$_->stop foreach $shared, $own;
start_swapped($own, 'another cluster', $own->log_dir(2), $shared->log_dir(2), qr/Directory "qlog\/q2" holds a file of another log or of another cluster/);
$shared->start;
agrees($_, 'another cluster, ' . $_->name) foreach $own, $shared;
$shared->stop;

# ---- what is no foreign file ----

$own->stop;
QlogNode::patch($own->log_dir(2) . '/r00000001.qlog', 24, 'damaged!');
$own->start;
agrees($own, 'a damaged salt in a header');
$own->stop;

done_testing();
