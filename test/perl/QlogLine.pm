# QlogLine: servers that take over from one another, for the tests of failovers. Rows of table t and messages of queue q are made by
# the same transactions: whatever becomes of the servers, each row has its message once, in order, and none stands without its row.
#
#   my $x = QlogLine::primary('x');
#   my $y = QlogLine::standby('y', $x);
#   QlogLine::joint($x, 1 .. 5);
#   QlogLine::agree($y, 'after a takeover');

package QlogLine;

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

sub primary
{
	my ($name, @conf) = @_;
	my $node = QlogNode->started($name,
		init => { allows_streaming => 1, has_archiving => 1 },
		conf => [ 'wal_log_hints = on', 'wal_keep_size = 512MB', 'wal_retrieve_retry_interval = 100ms',
			 "qlog.recovery_wait = '60s'", @conf ]);

	$node->sql(q{
		select queue_create('q'); select queue_create('o');
		create table t(n int primary key); create table done(n int primary key);
		select queue_push('o', g::text) from generate_series(1, 20) g});
	return $node;
}

sub standby
{
	my ($name, $of, @conf) = @_;
	my $node = QlogNode->new($name);

	$of->backup("for_$name");
	$node->init_from_backup($of, "for_$name", has_streaming => 1);

	# The test module's copy does not keep the mode of directories, as backup tools do.
	chmod 0700, $node->qlog_dir;
	$node->append_conf('postgresql.conf', join "\n", @conf);
	$node->start;
	return $node;
}

# A stopped server follows another.
sub follow
{
	my ($node, $of) = @_;

	$node->enable_streaming($of);
	$node->start;
	return;
}

# Waits until a standby has replayed what another server has written, over whatever stands between.
sub replayed
{
	my ($node, $of) = @_;
	my $lsn = $of->sql('select pg_current_wal_flush_lsn()');

	$node->poll_sql("select pg_last_wal_replay_lsn() >= '$lsn'");
	return;
}

# A stopped or killed server is rewound to a running one, and follows it.
sub rewind
{
	my ($node, $of) = @_;
	my $file = $node->data_dir . '/postgresql.conf';
	my $conf = slurp_file($file);

	$of->sql('checkpoint');
	$node->_remove_stale_locks;
	system_or_bail('pg_rewind', '--no-sync', '--target-pgdata', $node->data_dir, '--source-server', $of->connstr('postgres'));
	unlink $file;
	append_to_file($file, $conf);
	follow($node, $of);
	return;
}

# The digest of each queue that travels, and the seq; nothing while they are not of one decided moment.
sub digests
{
	my ($node) = @_;

	return split /\|/, eval {
		$node->sql(q{select string_agg(q.queue || ' ' || digest, ', ' order by q.queue), min(seq)
			from qlog_queues q, qlog_state_digest(q.queue) where q.options->>'replication' is distinct from 'none'
			having min(seq) = max(seq) and sum(undecided) = 0});
	} // '';
}

# Waits until a standby stands at the seq of its primary, and compares their digests.
sub same
{
	my ($node, $of, $what) = @_;
	my (@ours, @theirs);

	$node->wait_until(
		sub {
			my $error = $node->sql("select error from qlog_stat_follower where state = 'stopped'");

			die $error if $error ne '';
			@theirs = digests($of);
			@ours = digests($node);
			return 0 unless @ours && @theirs && $ours[1] == $theirs[1];

			# The standby may have listed its queues before it reached this seq.
			@ours = digests($node) if $ours[0] ne $theirs[0];
			return @ours && $ours[1] == $theirs[1];
		},
		'equal seqs');
	return is($ours[0], $theirs[0], "$what: the digests are equal");
}

# One transaction for each number: a row and its message.
sub joint
{
	my ($node, @numbers) = @_;

	$node->sql(join '', map { "begin; insert into t values ($_); select queue_push('q', '$_'); commit;\n" } @numbers);
	return;
}

# Consume so many messages, each with a row of its own in the same transaction.
sub consume
{
	my ($node, $n) = @_;

	$node->sql(q{do $$ declare m record; begin
		for m in select * from queue_pop('q', } . $n . q{) loop
			insert into done values (m.payload::text::int);
			perform queue_ack(m.lease_id, array[m.message_id]);
		end loop; end $$});
	return;
}

# Rows that are not done and messages are the same, in the same order.
sub agree
{
	my ($node, $what) = @_;
	my $rows = $node->sql(q{select string_agg(n::text, ' ' order by n) from t where n not in (select n from done)});
	my $messages = $node->sql(q{select string_agg(payload::text, ' ') from queue_peek('q', batch => 100000)});

	is($messages, $rows, $what);
	return;
}

1;
