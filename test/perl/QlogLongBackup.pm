# Base backups that last while more work is done than the state memory could hold at once. The work must go on, and
# every copy must open with the same content as the original, with the same settings.

package QlogLongBackup;

use strict;
use warnings;

use Digest::MD5 ();
use File::Copy qw(copy);
use File::Path qw(make_path remove_tree);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

# rounds(N): push, pop and acknowledge N messages one by one; every tenth ack comes with a row.
# new_keys(N): push one message to each of N new keys.
my $SCHEMA = q{select queue_create('jobs'); select queue_create('keyed'); select queue_create('kept');
	select count(queue_push('kept', i::text)) from generate_series(1, 100) i;
	create table done(n int);
	create procedure rounds(n int) language plpgsql as $$ declare lease bigint; begin for i in 1 .. n loop
		perform queue_push('jobs', '1'); commit;
		select lease_id into strict lease from queue_pop('jobs', 1); commit;
		if i % 10 = 0 then insert into done values (i); end if;
		perform queue_ack(lease); commit; end loop; end $$;
	create procedure new_keys(n int) language plpgsql as $$ begin for low in 1 .. n by 10 loop
		perform queue_push('keyed', i::text, 'key' || i) from generate_series(low, least(low + 9, n)) i; commit; end loop; end $$};

# A server with these lines of configuration, which keeps its WAL for the copies.
sub server
{
	my ($name, @conf) = @_;
	my $node = QlogNode->started($name,
		init => { allows_streaming => 1 },
		conf => [ "wal_keep_size = '100GB'", "qlog.recovery_wait = '1h'", @conf ]);

	$node->sql($SCHEMA);
	$node->sql('select qlog_checkpoint()');
	return $node;
}

# Does the work. Returns the error, or '' if nothing was refused.
sub work
{
	my ($node, $rounds, $keys) = @_;
	my (undef, undef, $err) = $node->psql(
		'postgres', "set synchronous_commit = off; call rounds($rounds); call new_keys($keys);
		reset synchronous_commit; select queue_push('kept', '101')");

	return $err;
}

# A session that has begun a low-level backup.
sub begin
{
	my ($node) = @_;
	my $session = QlogWire->to($node);

	$session->value(q{select pg_backup_start('long', true)});
	return $session;
}

# Copies the files as they are now into the backup of that name, as a tool does that skips nothing but the WAL.
sub copy_files
{
	my ($node, $name) = @_;
	my $path = $node->backup_dir . "/$name";

	make_path("$path/pg_wal");

	# tar exits with 1 if a file has changed meanwhile.
	system('sh', '-c', 'tar -C "$0" --exclude=./pg_wal --exclude=./postmaster.pid --ignore-failed-read --warning=none -cf - . | tar -C "$1" -xf -',
		$node->data_dir, $path) == 0 or die "could not copy to $path";
	return $path;
}

# A checksum of the store that backups copy.
sub frozen_store
{
	my ($node) = @_;

	return Digest::MD5::md5_hex(slurp_file($node->qlog_dir . '/store/data.mdb'));
}

# The directory of the store that takes the checkpoints during a backup.
sub second_store
{
	my ($node) = @_;

	return $node->qlog_dir . '/store/pgsql_tmp.qlog_store';
}

# Asserts that the server has the outcome of work(), and serves its messages.
sub check
{
	my ($node, $rounds, $keys, $what) = @_;

	is( $node->sql(q{select string_agg(concat_ws(' ', queue, pushed, acked, ready, leased), ', ' order by queue) from qlog_stat_queues
			where queue in ('jobs', 'kept', 'keyed')}),
		"jobs $rounds $rounds 0 0, kept 101 0 101 0, keyed $keys 0 $keys 0", "$what: the queues have all the work");
	is($node->sql('select count(*) from done'), int($rounds / 10), "$what: so has the table");
	is($node->sql(q{select sum(payload::text::int) from queue_pop('kept', 200)}), 101 * 51, "$what: old messages are delivered");
	is($node->sql("select string_agg(payload::text, ' ' order by i) from unnest(array[1, $keys]) i, queue_pop('keyed', 9, '', 'key' || i)"),
		"1 $keys", "$what: the first and the last key are found")
	  if $keys > 0;
	return;
}

# Starts a backup with the WAL of $source, checks it, and removes it. With `archive` the WAL comes by restore_command.
sub restore
{
	my ($source, $path, $rounds, $keys, $what, %options) = @_;
	my $copy = QlogNode->new($what =~ s/\W+/_/gr);
	my $wal = $source->data_dir . '/pg_wal';

	system_or_bail('cp', '-a', $path, $copy->data_dir);
	chmod 0700, $copy->data_dir or die $!;
	$copy->append_conf('postgresql.conf', join("\n", 'port = ' . $copy->port, 'wal_keep_size = 0', $options{conf} // ()));
	unlink $copy->data_dir . '/standby.signal';
	if ($options{archive})
	{
		$copy->append_conf('postgresql.conf', "restore_command = 'cp $wal/%f %p 2>/dev/null'");
		$copy->set_recovery_mode;
	}
	else
	{
		copy($_, $copy->data_dir . '/pg_wal') or die $! foreach grep { m{/[0-9A-F]{24}$} } glob "$wal/*";
	}
	$copy->start;
	$copy->poll_sql('select not pg_is_in_recovery()');
	check($copy, $rounds, $keys, $what);
	ok(!-e second_store($copy) && !glob($copy->qlog_dir . '/store.*'), "$what: it began with the frozen store");
	note $what, ': ', $copy->sql(q{select pid from qlog_stat_workers where role = 'checkpointer'}) =~ s{(\d+)}{
		slurp_file("/proc/$1/status") =~ /^(VmHWM.*)/m && $1 }er, ', ', slurp_file($copy->logfile) =~ /qlog: (ready after.*)/;
	$copy->stop('immediate');
	remove_tree($copy->data_dir);
	return;
}

# Does the work during three backups. One has copied its files before, so its restore takes everything from the WAL.
# pg_basebackup copies them afterwards, so its restore replays the logs. The server crashes during the third.
sub run
{
	my ($name, $rounds, $keys, @conf) = @_;
	my $node = server($name, @conf);
	my ($tool, $unfinished) = (begin($node), begin($node));
	my $frozen = frozen_store($node);
	my $early = copy_files($node, 'early');
	my $late = $node->backup_dir . '/late';

	# It stands still as long as nobody reads its output.
	open(my $archive, '-|', 'pg_basebackup', '-d', $node->connstr, qw(-D - -F tar -X none -c fast --no-manifest)) or die $!;
	$node->poll_sql(q{select count(*) = 1 from pg_stat_progress_basebackup where phase = 'streaming database files'});

	is(work($node, $rounds, $keys), '', "$name: nothing is refused during the backup");
	is(frozen_store($node), $frozen, "$name: the store that is copied has not changed");

	make_path($late);
	open(my $tar, '|-', 'tar', '-C', $late, '-xf', '-') or die $!;
	copy($archive, $tar) or die $!;
	ok(close($archive) && close($tar), "$name: pg_basebackup ends");
	ok(!-e "$late/qlog/store/pgsql_tmp.qlog_store", "$name: it has skipped the second store");
	append_to_file("$early/backup_label", $tool->value('select labelfile from pg_backup_stop(false)'));
	ok(-e second_store($node), "$name: which is in use as long as any backup runs");
	$node->kill9_everything;

	restore($node, $early, $rounds, $keys, "$name, low-level backup");
	restore($node, $early, $rounds, $keys, "$name, from the archive", archive => 1);
	restore($node, $late, $rounds, $keys, "$name, pg_basebackup");
	remove_tree($early, $late);
	restore($node, copy_files($node, 'crashed'), $rounds, $keys, "$name, copy of the crashed server");
	remove_tree($node->backup_dir);

	my $offset = -s $node->logfile;
	$node->start;
	check($node, $rounds, $keys, "$name, crashed");
	my ($mark) = slurp_file($node->logfile, $offset) =~ /entries replayed from (\d+)/;
	cmp_ok($mark, '>', $rounds + $keys / 40, "$name, crashed: it began with a checkpoint from during the backup");
	$node->stop('immediate');
	remove_tree($node->data_dir);
	return;
}

1;
