# QlogAge: lets much traffic pass beside one old message, and measures what the server keeps of it.
#
# A *straggler* is a message that stays while all others are finished. A *mix* is one queue with a kind of straggler and
# a kind of traffic. With small files and short timers, a few seconds stand for months.

package QlogAge;

use strict;
use warnings;

use Exporter 'import';
use File::Find ();
use List::Util qw(sum0);
use PostgreSQL::Test::Utils;
use QlogGauges;
use QlogLine ();
use QlogNode;
use QlogPlatform;
use QlogWire;
use Test::More;
use Time::HiRes 'usleep';

our @EXPORT = qw(all_mixes age_ok);

my $FILES = 16;    # of traffic in each mix before the first measurement; three times as many before the second
my $BATCH = 250;    # messages that fill a file
my $PAYLOAD = q{to_json(repeat('x', 4000))};
my $SHORT_LIVED = 20;    # queues that come and go before the first measurement

our @SETTINGS = (
	'qlog.segment_size = 1MB', 'qlog.preallocate = 0',
	'qlog.compression_level = 0', 'qlog.checkpoint_timeout = 100ms',
	'qlog.retention_naptime = 100ms', 'qlog.reclaim_naptime = 100ms',
	'qlog.snapshot_interval = 1s', 'qlog.seal_age = 0',
	'qlog.history_interval = 0', 'qlog.scrub_interval = 0',
	'qlog.max_handler_workers = 0', 'qlog.recovery_wait = 3min',
	'autovacuum = off', 'fsync = off');

# The statements that leave each straggler in the queue QUEUE.
my %stragglers = (
	'dead letter' => q{select queue_push('QUEUE', '0'); select queue_reject(lease_id) from queue_pop('QUEUE')},
	delayed => q{select queue_push('QUEUE', '0', deliver_at => now() + interval '100 days')},
	postponed => q{select queue_push('QUEUE', '0');
		select queue_release(lease_id, delay => '100 days') from queue_pop('QUEUE')},
	retry => q{select queue_push('QUEUE', '0'); select queue_nack(lease_id, retry_after => '100 days') from queue_pop('QUEUE')},
	leased => q{select queue_push('QUEUE', '0'); select count(*) from queue_pop('QUEUE', lease => '100 days')},
	'sleeping job' => q{select queue_push('QUEUE', '0');
		create temporary table job as select lease_id, message_id from queue_pop('QUEUE');
		select job_sleep(lease_id, message_id, 'nap', delay => '100 days') from job;
		select job_suspend(lease_id, message_id, 'nap') from job},
	'unread key' => q{select queue_push('QUEUE', '0', 'unread')});

# The key of message n in file FILE.
my %traffic = ('no keys' => q{null::text}, 'fixed keys' => q{'key ' || n}, 'new keys' => q{'key FILE ' || n});

sub all_mixes
{
	return map {
		my $straggler = $_;
		map { "$straggler, $_" } sort keys %traffic
	} sort keys %stragglers;
}

sub create_mix
{
	my ($node, $mix) = @_;
	my ($straggler) = split /, /, $mix;

	$node->sql(qq{select queue_create('$mix', '{"partition_idle": "1s"}');} . $stragglers{$straggler} =~ s/QUEUE/$mix/gr);
	return;
}

# Pushes the files with these numbers, and takes each key by its name, which passes the straggler by.
sub pass_traffic
{
	my ($node, $mix, @files) = @_;
	my ($straggler, $kind) = split /, /, $mix;

	# A pop without a key would take the unread key too, so that traffic has a single key instead.
	my $keys = $straggler eq 'unread key' && $kind eq 'no keys' ? q{'only key'::text} : $traffic{$kind};
	my $script = '';

	foreach my $file (@files)
	{
		my $key = $keys =~ s/FILE/$file/r;

		$script .= qq{select 0 * count(*) from queue_push_batch('$mix', array_fill($PAYLOAD, array[$BATCH]),
				partitions => array(select $key from generate_series(1, $BATCH) n));
			select count(*) from (select distinct $key as key from generate_series(1, $BATCH) n) keys,
				queue_pop('$mix', $BATCH, partition => key, auto_ack => true);};
	}
	sum0(split ' ', $node->sql($script)) == $BATCH * @files or die "$mix has not delivered all its traffic";
	return;
}

# Each queue gets a job with an outcome that soon expires, and is dropped.
sub pass_queues
{
	my ($node, @numbers) = @_;

	$node->sql(
		join '', map {
			qq{select queue_push('import $_', '1');
			select job_ack(lease_id, message_id, '1', keep => '1 s') from queue_pop('import $_');
			select queue_drop('import $_');}
		} @numbers);
	return;
}

# Returns the name, inode and size of each file of the queues' logs. Their active files and the system log always exist.
sub log_files
{
	my ($node) = @_;
	my @files;
	my $note = sub {
		my @stat = stat;

		push @files, { name => $_, inode => $stat[1], size => $stat[7] } if @stat && -f _ && m{/q[1-9]\d*/};
	};

	no warnings 'File::Find';    # The directory of a dropped queue may vanish during the walk.
	File::Find::find({ wanted => $note, no_chdir => 1 }, $node->qlog_dir . '/qlog');
	@files = sort { $a->{name} cmp $b->{name} } @files;
	return @files;
}

sub listing
{
	return join "\n", map { "@$_{qw(name inode size)}" } log_files(@_);
}

sub passes { return $_[0]->sql(q{select passes from qlog_stat_workers where role = 'reclaim'}) }

sub await_passes
{
	my ($node, $count) = @_;
	my $goal = passes($node) + $count;

	$node->wait_until(sub { passes($node) >= $goal }, 'passes of reclaim');
	return;
}

# Waits until reclaim has dealt with all closed files, and the files have then rested for some passes.
sub settle
{
	my ($node) = @_;

	$node->poll_sql(q{select count(*) = 0 from qlog_files
		where state = 'closed' and file not like '%/q0/%' and (bytes > 500000 or held_by = 'reclaim')});
	$node->wait_until(
		sub {
			my $before = listing($node);

			await_passes($node, 5);
			return listing($node) eq $before;
		},
		'the files rest');
	return;
}

# Each gauge is a pair of its value and of the growth that is no sign of a leak.
sub disk_gauges
{
	my ($node, $logs) = @_;
	my @files = log_files($node);
	my @merged = grep { $_->{name} =~ /\.qdx$/ } @files;

	# A log has up to three merged indexes of each size, so their number follows the logarithm of its files.
	return (
		'bytes of merged indexes' => [ sum0(map { $_->{size} } @merged), 8192 * $logs ],
		'merged indexes' => [ scalar @merged, 5 * $logs ],
		'other files' => [ @files - @merged, 4 * $logs ]);
}

sub memory_gauges
{
	my ($node) = @_;
	my $session = QlogWire->to($node);
	my %processes = QlogGauges::server_processes($node, $session);
	my $objects = $session->value(q{select sum(objects) from qlog_stat_memory});

	return ('objects in shared memory' => [ $objects, 50 ],
		map { $_ => [ $processes{$_}, 4 << 20 ] } grep { / qlog .*: memory, bytes$/ } keys %processes);
}

sub table_gauges
{
	my ($node) = @_;

	# Upkeep forgets a dropped queue in two visits. Setting its mark back removes the pause between them.
	$node->sql(q{select setval(oid, 0) from pg_class where oid = to_regclass('_qlog_jobs.gone_mark'); call job_upkeep()})
	  foreach 1, 2;
	my %tables = QlogGauges::tables(QlogWire->to($node));

	return map { $_ => [ $tables{$_}, 2 ] } grep { /, rows$/ } keys %tables;
}

sub gauges
{
	my ($node, $logs) = @_;

	return (disk_gauges($node, $logs), memory_gauges($node), $node->{is_standby} ? () : table_gauges($node));
}

# Returns a library that notes each attempt to open a file in the directory of a queue's log.
sub open_counter
{
	our $library //= QlogPlatform::library('count_opens', <<'C');
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int
counted_open(const char *path, int flags, mode_t mode)
{
	int			(*next) (const char *, int, ...) = dlsym(RTLD_NEXT, "open64");

	if (strstr(path, "/qlog/q") != NULL && strstr(path, "/q0/") == NULL)
	{
		int			out = next(getenv("COUNT_OPENS"), O_WRONLY | O_APPEND | O_CREAT, 0600);

		if (out < 0 || write(out, ".", 1) != 1)
			abort();
		close(out);
	}
	return next(path, flags, mode);
}

int			plain_open(const char *path, int flags, mode_t mode) __asm__("open");
int			large_open(const char *path, int flags, mode_t mode) __asm__("open64");
int			plain_open(const char *path, int flags, mode_t mode) { return counted_open(path, flags, mode); }
int			large_open(const char *path, int flags, mode_t mode) { return counted_open(path, flags, mode); }
C
	return $library;
}

# Restarts the server, and counts the files that it opens until its checkpointer has nothing left to do.
# Reclaim rests meanwhile, because the number of its passes would depend on the clock.
sub opens_of_start
{
	my ($node) = @_;
	my $counter = $node->basedir . '/opens';

	$node->stop;
	unlink $counter;
	$node->append_conf('postgresql.conf', 'qlog.reclaim_naptime = 1h');
	{
		local @ENV{qw(LD_PRELOAD COUNT_OPENS)} = (open_counter(), $counter);
		$node->start;
	}
	$node->wait_until(
		sub {
			my $before = -s $counter;

			usleep(500_000);
			return $node->sql(q{select state from qlog_stat_workers where role = 'checkpointer'}) =~ /idle|following/
			  && $before
			  && $before == -s $counter;
		},
		'the start is over');
	my $opens = -s $counter;

	$node->append_conf('postgresql.conf', 'qlog.reclaim_naptime = 100ms');
	$node->reload;
	return $opens;
}

# Returns a line for each gauge that has grown too much.
sub grown
{
	my ($young, $old) = @_;

	return map { "$_: $young->{$_}[0], then $old->{$_}[0]" }
	  grep { $young->{$_} && $old->{$_}[0] > $young->{$_}[0] + $old->{$_}[1] } sort keys %$old;
}

# The first measurement waits for the work of the timers too, or it would hide the same growth in the second.
sub await_timers
{
	my ($primary, $nodes, $mixes) = @_;
	my $keys = ($BATCH + 2) * grep { !/new keys/ } @$mixes;

	$primary->poll_sql('select count(*) <= ' . ($keys + 3 * @$mixes) . ' from (select distinct queue, partition from qlog_stat_partitions) p');
	$primary->poll_sql('call job_upkeep(); select count(*) = 0 from _qlog_jobs.outcomes');
	QlogLine::same($_, $primary, $_->name . ' follows') foreach grep { $_ != $primary } @$nodes;
	settle($_) foreach @$nodes;
	return;
}

# age_ok(NAME, mixes => [MIXES], shards => N, standby => BOOL): compares a server after some traffic and after three times as much.
sub age_ok
{
	my ($name, %how) = @_;
	my @mixes = @{ $how{mixes} };
	my $logs = $how{shards} || @mixes;
	my $primary = QlogNode->started(
		$name,
		init => { allows_streaming => 1 },
		conf => [ @SETTINGS, 'qlog.shards = ' . ($how{shards} // 0), 'wal_keep_size = 1GB' ]);
	my @nodes = ($primary, $how{standby} ? QlogLine::standby("${name}_standby", $primary) : ());
	my (%young, %opens);

	$_->{is_standby} = $_ != $primary foreach @nodes;
	$primary->sql('create extension qlog_jobs');
	create_mix($primary, $_) foreach @mixes;

	pass_traffic($primary, $_, 1 .. $FILES) foreach @mixes;
	pass_queues($primary, 1 .. $SHORT_LIVED);
	await_timers($primary, \@nodes, \@mixes);
	$young{$_} = { gauges($_, $logs) } foreach @nodes;
	$opens{$_} = opens_of_start($_) foreach @nodes;

	pass_traffic($primary, $_, $FILES + 1 .. 3 * $FILES) foreach @mixes;
	pass_queues($primary, $SHORT_LIVED + 1 .. 3 * $SHORT_LIVED);
	await_timers($primary, \@nodes, \@mixes);

	foreach my $node (@nodes)
	{
		my $who = $node->name;
		my %old;

		# A busy machine may not have finished the last steps, but a leak shows in each of these measurements.
		foreach my $try (1 .. 10)
		{
			%old = gauges($node, $logs);
			last unless grown($young{$node}, \%old);
			await_passes($node, 10);
		}
		note "$who, $_: $young{$node}{$_}[0], then $old{$_}[0]" foreach grep { $young{$node}{$_} } sort keys %old;
		is_deeply([ grown($young{$node}, \%old) ], [], "$who: files, memory and tables stay level");

		my $resting = listing($node);

		await_passes($node, 15);
		is(listing($node), $resting, "$who: an idle server writes no file again");

		my $opens = opens_of_start($node);

		note "$who opens $opens{$node} files at a start, then $opens";
		cmp_ok($opens, '<=', $opens{$node} + 40 * $logs, "$who: a start does not visit the files that are gone");
		is( $node->sql(
				q{select (select count(payload) from qlog_messages where state <> 'dead') + count(payload) from qlog_dead_letters}),
			scalar @mixes,
			"$who: each straggler is still read");
	}
	$_->stop foreach reverse @nodes;
	return;
}

1;
