# A payload that nobody needs leaves the log files within qlog.reclaim_timeout, however little space that frees.
# The test searches the files of a primary and of its standby for the payload's bytes.

use strict;
use warnings;

use File::Find ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main',
	init => { allows_streaming => 1 },
	conf => [
		'autovacuum = off', 'fsync = off',
		map { "qlog.$_" } qw(segment_size=1MB reclaim_naptime=50ms retention_naptime=50ms checkpoint_timeout=50ms compression_level=0)
	]);
$node->backup('base');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
my @servers = ($node, $standby);

sub log_files
{
	my ($server) = @_;
	my @paths;

	File::Find::find({ wanted => sub { push @paths, $_ if -f }, no_chdir => 1 }, $server->qlog_dir . '/qlog');
	@paths = sort @paths;
	return @paths;
}

# The words of the payloads that the files hold. The search begins again if reclaim removes a file meanwhile.
sub words_on_disk
{
	my ($server) = @_;
	my %words;

	foreach my $path (log_files($server))
	{
		my $bytes = eval { slurp_file($path) } // return words_on_disk($server);

		$words{$_} = 1 foreach $bytes =~ /<word:([a-z-]+)>/g;
	}
	return join ' ', sort keys %words;
}

sub await_words
{
	my ($name, @words) = @_;
	my $expected = join ' ', sort @words;

	foreach my $server (@servers)
	{
		my $came = eval { $server->wait_until(sub { words_on_disk($server) eq $expected }) };

		is($came ? $expected : words_on_disk($server), $expected, $server->name . ": $name");
	}
	return;
}

sub await_passes
{
	foreach my $server (@servers)
	{
		my $passes = $server->sql("select passes from qlog_stat_workers where role = 'reclaim'");

		$server->poll_sql("select passes > $passes + 8 from qlog_stat_workers where role = 'reclaim'");
	}
	return;
}

sub configure
{
	my (@lines) = @_;

	foreach my $server (@servers)
	{
		$server->append_conf('postgresql.conf', "qlog.$_") foreach @lines;
		$server->reload;
	}
	return;
}

# Pushes one message in a record of its own, and returns its id.
sub push_word
{
	my ($queue, $word, $more) = @_;

	return $node->sql("select queue_push('$queue', '\"<word:$word>\"'" . ($more // '') . ')');
}

sub ack_next
{
	my ($queue) = @_;

	$node->sql("select queue_ack(lease_id) from queue_pop('$queue')");
	return;
}

# ------------------------------------------------------------------------------------------------
# Each way to finish a message
# ------------------------------------------------------------------------------------------------

push_word('acked', 'acked');
push_word('acked', 'unread');
ack_next('acked');

push_word('purged', 'purged');
$node->sql("select queue_purge('purged')");

my $cancelled = push_word('later', 'cancelled', ", delay => '1 day'");
push_word('later', 'delayed', ", delay => '1 day'");
$node->sql("select queue_cancel('later', '$cancelled')");

# The deleted message lies in a closed file, between messages that nobody has read.
my $fill = "select count(queue_push('backlog', to_json(repeat('x', 4000)))) from generate_series(1, 150)";
$node->sql($fill);
my $deleted = push_word('backlog', 'deleted');
$node->sql("$fill; $fill");
$node->sql("select queue_delete('backlog', array['$deleted']::uuid[])");

push_word('leased', $_) foreach qw(leased behind-lease);
$node->sql("select count(*) from queue_pop('leased', lease => '30 days')");
ack_next('leased');

$node->sql(q{select queue_create('kept', '{"consumed_retention": "30 days"}')});
push_word('kept', 'retained');
ack_next('kept');

push_word('dedup', 'dedup', ", dedup_id => 'a'");
ack_next('dedup');

my @needed = qw(unread delayed leased retained);
my @finished = qw(acked purged cancelled deleted behind-lease);
await_words('all payloads have arrived', @needed, @finished, 'dedup');
await_passes();
await_words('by default, small gains wait', @needed, @finished, 'dedup');

configure('reclaim_timeout = 2s');
$node->advance_clock('2 s');
await_words('only the needed payloads stay', @needed, 'dedup');

$node->sql("select queue_set('dedup', 'dedup_window', '1 ms')");
await_words('a payload leaves with its dedup id', @needed);

# ------------------------------------------------------------------------------------------------
# A sleeping partition, and what keeps a payload on purpose
# ------------------------------------------------------------------------------------------------

configure('seal_age = 0', 'debug_sleep = always');
$node->poll_sql('show qlog.seal_age', 0);
$standby->poll_sql('show qlog.seal_age', 0);
await_passes();
push_word('sleepy', $_, ", partition => 'p'") foreach qw(asleep-acked asleep);
ack_next('sleepy');
push @needed, 'asleep';
$node->poll_sql("select objects > 0 from qlog_checkpoint(), qlog_stat_memory where kind = 'sleeping_partition'");
configure('reclaim_timeout = 0');
await_passes();
await_words('qlog.seal_age = 0 keeps a payload', @needed, 'asleep-acked');

configure("seal_age = '10min'");
await_words('it leaves a sleeping partition', @needed);

configure('keep_old_files = 1');
await_passes();
push_word('purged', 'old-file');
$node->sql("select queue_purge('purged')");
await_passes();
await_words('qlog.keep_old_files keeps a payload', @needed, 'old-file');
configure('keep_old_files = 0');
await_words('until it is reset', @needed);

# A restart forgets when a message was finished, and the log loses no message afterwards.
configure("reclaim_timeout = '1d'");
await_passes();
push_word('acked', 'before-restart', ", partition => 'p'");
$node->sql("select queue_ack(lease_id) from queue_pop('acked', partition => 'p')");
await_words('a finished payload waits', @needed, 'before-restart');
await_passes();
$_->restart foreach @servers;
configure('reclaim_timeout = 0');
await_words('and leaves after a restart', @needed);

# ------------------------------------------------------------------------------------------------
# The unit of the setting
# ------------------------------------------------------------------------------------------------

# Reclaim closes the active file once it has held an unneeded record for half of the timeout. Two seconds lie between the two timeouts.
sub is_closed_after_passes
{
	my ($queue, $timeout) = @_;

	configure("reclaim_timeout = '$timeout'");
	await_passes();
	push_word($queue, 'unit');
	my $file = $node->sql("select file from qlog_files where queue = '$queue' and state = 'active'");
	$node->sql("select queue_purge('$queue')");
	await_passes();
	$node->advance_clock('2 s');
	await_passes();
	return $node->sql("select count(*) = 0 from qlog_files where file = '$file' and state = 'active'");
}

is(is_closed_after_passes('long', '20min'), 'f', 'a timeout of 1200 seconds is not taken for 1200 milliseconds');
is(is_closed_after_passes('short', '1s'), 't', 'a timeout of 1 second is not taken for 1000 seconds');
configure('reclaim_timeout = 0');
await_words('both payloads leave', @needed);

# ------------------------------------------------------------------------------------------------
# Nothing is left to remove
# ------------------------------------------------------------------------------------------------

sub identities
{
	return [ map { join ' ', $_, (stat)[ 1, 7 ] } grep { /\.qlog$/ } map { log_files($_) } @servers ];
}

await_passes();
my $before = identities();
await_passes();
is_deeply(identities(), $before, 'an idle server seals and rewrites no file');

foreach my $server (@servers)
{
	is($server->sql("select coalesce(last_error, '') from qlog_stat_workers where role = 'reclaim'"), '', $server->name . ': reclaim has no error');
}

$node->kill9_everything;
$node->start;
$standby->restart;
$standby->poll_sql("select count(*) = 450 from qlog_messages where queue = 'backlog'");
foreach my $server (@servers)
{
	is( $server->sql(q{select string_agg(payload::text, ' ' order by payload::text collate "C") from qlog_messages where payload::text like '"<word:%' and queue <> 'kept'}),
		join(' ', map { "\"<word:$_>\"" } qw(asleep delayed leased unread)),
		$server->name . ': the unfinished messages are whole after a restart');
}
is($node->sql("select count(*) from qlog_messages where queue = 'backlog' and length(payload::text) = 4002"), 450, 'and so is the backlog');

$_->stop foreach reverse @servers;
done_testing();
