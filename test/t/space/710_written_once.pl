# With replication = none and qlog.wal_payload_limit = 0, a payload is written to its log and nowhere else.
# The test searches the WAL for the payload's bytes, and counts the bytes that are written.

use strict;
use warnings;

use File::Find ();
use List::Util qw(sum0);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [ 'qlog.wal_payload_limit = 0', 'qlog.compression_level = 0', 'wal_keep_size = 1GB', 'autovacuum = off' ]);

$node->sql(q{create table orders (n int)});
$node->sql(q{select queue_create('once', '{"replication": "none"}'), queue_create('replicated', '{"replication": "wal"}')});

# A page header of the WAL may cut one copy of the word in two, so the payload has several.
sub payload
{
	my ($word, $times) = @_;

	return "to_json(repeat('<$word>', " . ($times // 3) . '))';
}

# Returns, for each word, the places in the data directory that hold it: 'log', 'wal', or the path of another file.
sub places
{
	my (@words) = @_;
	my %places = map { $_ => {} } @words;
	my $search = sub {
		my $bytes = -f && eval { slurp_file($_) } or return;
		my $place = m{/pg_wal/} ? 'wal' : /\.qlog$/ ? 'log' : $_;

		foreach my $word (@words)
		{
			$places{$word}{$place} = 1 if index($bytes, "<$word>") >= 0;
		}
	};

	$node->sql('select pg_switch_wal(), qlog_checkpoint()');
	File::Find::find({ wanted => $search, no_chdir => 1 }, $node->data_dir);
	return { map { $_ => join ' ', sort keys %{ $places{$_} } } @words };
}

sub push_beside_row
{
	my ($queue, $payload, $first) = @_;

	$node->sql('begin; ' . ($first // '') . "insert into orders values (1); select queue_push('$queue', $payload); commit");
	return;
}

$node->sql("select queue_push('once', " . payload('alone') . ')');
push_beside_row('once', payload('with-row'));
push_beside_row('once', payload('large', 20_000));
push_beside_row('once', payload('keyed') . ", partition => 'new', dedup_id => 'a'");
push_beside_row('once', payload('delayed') . ", delay => '1 day'");

# These show that the search finds a payload in the WAL, and that the manual's exceptions exist.
push_beside_row('replicated', payload('replicated'));
push_beside_row('once', payload('default-limit'), 'set local qlog.wal_payload_limit = 8192; ');
push_beside_row('once', payload('definition'), q{select queue_create('other', '{"replication": "none"}'); });
my $backup = $node->background_psql('postgres');
$backup->query_safe(q{select pg_backup_start('test', fast => true)});
push_beside_row('once', payload('backup'));
$backup->query_safe('select lsn from pg_backup_stop(wait_for_archive => false)');
$backup->quit;
push_beside_row('once', payload('before-crash'));

$node->kill9_everything;
$node->start;
is($node->sql("select count(*) from qlog_messages where queue = 'once'"), 9, 'every message survives a crash');

my %expected = (
	(map { $_ => 'log' } qw(alone with-row large keyed delayed before-crash)),
	(map { $_ => 'log wal' } qw(replicated default-limit definition backup)));
my $found = places(keys %expected);
is($found->{$_}, $expected{$_}, "the payload \"$_\" is in: $expected{$_}") foreach sort keys %expected;

# ------------------------------------------------------------------------------------------------
# The bytes that are written
# ------------------------------------------------------------------------------------------------

my $MESSAGES = 100;
my $SIZE = 4000;

# Returns the bytes in the WAL and in qlog's logs for each push beside a row. Zeros that prepare a file do not count.
sub bytes_per_message
{
	my ($queue, $limit) = @_;
	my $logged = sub {
		my $bytes = 0;
		my $count = sub { $bytes += length(slurp_file($_) =~ s/(?<=[^\0])\0+\z//r) if /\.qlog$/ };

		$node->sql('select qlog_checkpoint()');
		File::Find::find({ wanted => $count, no_chdir => 1 }, $node->qlog_dir);
		return $bytes;
	};
	my $push = "begin; insert into orders values (1); select queue_push('$queue', to_json(repeat('x', $SIZE - 2))); commit;\n";
	my $log = $logged->();
	my $lsn = $node->sql('select pg_current_wal_insert_lsn()');

	$node->sql("set qlog.wal_payload_limit = $limit;\n" . $push x $MESSAGES);
	my $wal = $node->sql("select pg_current_wal_insert_lsn() - '$lsn'") / $MESSAGES;
	$log = ($logged->() - $log) / $MESSAGES;
	note sprintf 'queue %s, limit %d: %d bytes of WAL and %d bytes of log for a payload of %d', $queue, $limit, $wal, $log, $SIZE;
	return ($wal, $log);
}

my @twice = bytes_per_message('replicated', 8192);
my @once = bytes_per_message('once', 0);
cmp_ok(sum0(@twice), '>', 2 * $SIZE, 'a replicated message is written twice');
cmp_ok($once[1], '>', $SIZE, 'the other message is in its log');
cmp_ok(sum0(@once), '<', 1.5 * $SIZE, 'and is written once');

$node->stop;
done_testing();
