# What the server says about a device that is missing or read-only, about lost+found, and to a base backup that would lack a log.
# An empty directory stands for a mount point without its device.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

my $MOUNT = qr/If a device with files of qlog is not mounted, mount it and restart the server\./;
my $temp = PostgreSQL::Test::Utils::tempdir();
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ 'fsync = off', 'qlog.shards = 3', 'qlog.segment_size = 1MB', 'qlog.checkpoint_timeout = 1h' ]);

sub refusal { return ($_[0]->psql('postgres', 'select count(*) from qlog_messages'))[2] }
sub check { return $_[0]->sql("select status, detail, hint from qlog_check_setup() where name = '$_[1]'") }
sub finding { return $_[0]->sql("select severity, detail, hint from qlog_health where finding = '$_[1]'") }

sub unmount
{
	my ($directory) = @_;

	rename($directory, "$temp/" . ($directory =~ tr{/}{_}r)) && mkdir($directory, 0700) or die "$directory: $!";
	return;
}

sub mount
{
	my ($directory) = @_;

	rename("$temp/" . ($directory =~ tr{/}{_}r), $directory) or die "$directory: $!";
	return;
}

# Both ways to take a base backup must succeed, and tell their client this.
sub backups_say
{
	my ($server, $expected, $name) = @_;
	my %commands = (
		pg_basebackup => [ 'pg_basebackup', '-d', $server->connstr, qw(--target=blackhole --wal-method=none --checkpoint=fast --no-manifest) ],
		pg_backup_start => [ 'psql', '-Xq', '-d', $server->connstr('postgres'), '-c', q{select pg_backup_start('b', true)}, '-c', 'select pg_backup_stop(false)' ]);

	foreach my $tool (sort keys %commands)
	{
		my $succeeds = IPC::Run::run($commands{$tool}, '>', \my $output, '2>', \my $said);

		like(($succeeds ? '' : 'failed: ') . $said =~ s/^NOTICE:.*\n//mgr, $expected, "$name: $tool");
	}
	return;
}

sub lacks { return qr/WARNING:  a base backup of this server lacks the log "qlog\/q$_[0]" of qlog\nDETAIL: .*\nHINT:  $MOUNT.*\n/ }

$node->sql(q{create table twin (queue text, payload int);
	select queue_create('q' || i, jsonb_build_object('replication', case i when 1 then 'none' else 'wal' end)) from generate_series(1, 3) i;
	select queue_push(queue, '0') from qlog_queues; create role plain; select qlog_checkpoint()});
backups_say($node, qr/\A\z/, 'a sound server is silent');
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
is($standby->sql('select count(*) from qlog_messages'), 2, 'the standby has the replicated messages');
backups_say($standby, qr/\A\z/, 'so is a sound standby');

# ---- lost+found ----

my $lost = $node->log_dir(2) . '/lost+found';
mkdir($lost, 0) or die "$lost: $!";
is(finding($node, 'backups_fail'), qq{warning|The server cannot read "$lost", so base backups fail.|Remove that directory, or give it to the server's user.},
	'an unreadable lost+found is a finding');
is($node->sql(q{set role plain; select count(*) from qlog_health where finding = 'backups_fail'}), 0, 'only for those who may see paths');
like(check($node, 'directories'), qr/^warning\|The server cannot read "\Q$lost\E"/, 'the check agrees');
chmod 0700, $lost or die "$lost: $!";
is(finding($node, 'backups_fail'), '', 'a readable one is none');
rmdir $lost or die "$lost: $!";

# ---- a device is missing ----

$standby->stop;
unmount($standby->log_dir(2));
$standby->start;
like(refusal($standby), qr/qlog\/q2.*\nHINT:  $MOUNT Otherwise rebuild this standby/, 'a standby: the hint begins with the mount, and proposes no repair');
like(finding($standby, 'standby_lacks_queues'), qr/\|$MOUNT Otherwise rebuild/, 'so does that of qlog_health');
backups_say($standby, qr/\A${\ lacks(2)}\z/, 'a standby names the log');
$node->sql(q{select queue_push(queue, '1') from qlog_queues});
$node->wait_for_catchup($standby);
$standby->stop;
mount($standby->log_dir(2));
$standby->start;
$standby->poll_sql('select count(*) from qlog_messages', 4);
pass('mounting is enough for a standby');
$standby->stop;

$node->stop;
unmount($node->log_dir($_)) foreach 1, 3;
$node->start;
like(refusal($node), qr/qlog\/q1.*\nHINT:  $MOUNT.*qlog_repair\(NULL\)/, 'a primary: the repair comes last');
backups_say($node, qr/\A${\ lacks(1)}${\ lacks(3)}\z/, 'a primary names each log');
$node->stop;
mount($node->log_dir($_)) foreach 1, 3;

unmount($node->qlog_dir);
$node->start;
like(refusal($node), qr/HINT:  $MOUNT/, 'the whole directory is missing');
backups_say($node, qr/\AWARNING:  a base backup of this server lacks files that qlog needs\nDETAIL: .*"\Q${\ $node->qlog_dir}\E" is missing or empty/, 'the directory is named');
$node->stop;
system_or_bail('rm', '-r', $node->qlog_dir);
mount($node->qlog_dir);

# ---- a device is read-only ----

SKIP:
{
	my $log = $node->log_dir(2);
	my $group = (split ' ', $))[0];
	my @inside = ('unshare', '-Urm', 'sh', '-c', "mount --bind -o ro '$log' '$log' && exec unshare -U --map-user=$> --map-group=$group \"\$@\"", 'sh');

	skip 'no file system can be mounted here', 2 if system_log(@inside, 'true') != 0;
	system_or_bail(@inside, 'pg_ctl', '-w', '-D', $node->data_dir, '-l', $node->logfile, 'start');
	$node->_update_pid(1);
	like(refusal($node), qr/qlog\/q2.*Read-only file system\.\nHINT:  The file system is read-only\./, 'a read-only device has a hint');
	like(check($node, 'file_modes'), qr/^error\|"\Q$log\E" is on a read-only file system\.\|The file system is read-only\./, 'the check blames no owner or mode');
	$node->stop;
}

# ---- a device is lost for good: the dry run of a repair counts what the repair loses ----

$node->start;
my $gone = $node->sql(q{select log_id from qlog_queues where queue = 'q3'});
$node->sql(qq{select queue_push('q3', '$_'); select queue_push('q2', '$_'); select queue_push('q1', '$_')}) foreach 2 .. 6;
$node->sql(q{select queue_push('q1', '7')});
$node->kill9_everything;
unmount($node->log_dir($gone));
$node->start;
is($node->sqlstate('select count(*) from qlog_messages'), 'XX001', 'the start is refused');
my $losses = 'where first_position is not null';
is($node->sql("select queue, first_position, messages from qlog_repair(NULL) $losses"), '', 'the dry run counts no message of the other queues');
is($node->sql("select queue, first_position, messages from qlog_repair(NULL, false) $losses"), '', 'nor does the repair');
is($node->sql(qq{select string_agg(payload::text, ' ' order by "position") from queue_peek('$_->[0]', batch => 100)}), $_->[1], "$_->[0] has all its messages")
  foreach [ q1 => '0 1 2 3 4 5 6 7' ], [ q2 => '0 1 2 3 4 5 6' ];
$node->stop;

# ---- a log outside PGDATA ----

my $apart = QlogNode->started('apart', init => { allows_streaming => 1 }, conf => [ 'fsync = off', "qlog.journal_directory = '$temp/journal'" ]);
$apart->sql(q{select queue_push('q', '1')});
backups_say($apart, qr/\AWARNING:  a base backup of this server lacks the system log of qlog\nDETAIL:  The directory "\Q$temp\E\/journal" is outside PGDATA\.\nHINT: .*\n\z/,
	'a system log outside PGDATA');
$apart->stop;

done_testing();
