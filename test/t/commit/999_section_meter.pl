# The meter of the serial sections counts the holds of each section, and books a wait to the section that caused it.

use strict;
use warnings;

use IPC::Run;
use List::Util qw(min);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;
use Time::HiRes qw(usleep);

my $PAUSE_NS = 200_000_000;
my $node = QlogNode->started('section_meter', init => { allows_streaming => 1 });

$node->sql(q{create function sections(cpu_only bool, out section text, out holds int8, out held_ns int8, out waited_ns int8, out longest_wait_ns int8)
		returns setof record language c strict as 'qlog', 'qlog_debug_sections';
	select queue_create('q'), queue_create('local', '{"replication": "none"}'), queue_create('other', '{"replication": "none"}');
	select queue_push('q', '1'), queue_push('local', '1'), queue_push('other', '1')});

# A process that is its own guard would write and wait more.
$node->await_guard('q');

# The sums since the previous call, by section and column.
sub sections
{
	my %sums;

	foreach my $row (split /\n/, $node->sql('select * from sections(false)'))
	{
		my ($section, @values) = split /\|/, $row;

		@{ $sums{$section} }{qw(holds held waited longest)} = @values;
	}
	return \%sums;
}

is_deeply([ map { values %$_ } values %{ sections() } ], [ (0) x 12 ], 'nothing is measured before the first call');

# The workers can only add holds, so the least of several rounds counts.
sub least_holds
{
	my ($sql) = @_;
	my $output = $node->sql("select from sections(true); $sql; select section, holds from sections(true);" x 20);

	return [ map { min($output =~ /^$_\|(\d+)/mg) } 'state lock', 'write lock', 'turn in the WAL' ];
}

is_deeply(least_holds('select 1'), [ 0, 0, 0 ], 'a statement without queues holds no section');
is_deeply(least_holds(q{select queue_push('q', '1')}), [ 3, 0, 1 ], 'a replicated push takes the turn, and leaves its write for later');
is_deeply(least_holds(q{select queue_push('local', '1')}), [ 3, 1, 0 ], 'a push that is not replicated writes, and needs no turn');

$node->sql(q{select queue_create('jobs'); create table done (n int)});
is_deeply(
	[   @{ least_holds(q{insert into done select 1 from queue_push('jobs', '1');
			select set_config('job.lease', lease_id::text, false) from queue_pop('jobs', max_bytes => 1000000);
			insert into done select queue_ack(current_setting('job.lease')::int8)}) }[ 0, 1 ] ],
	[ 8, 2 ],
	'a job with rows holds the state lock eight times, and the write lock twice');

$node->sql(q{select queue_push('jobs', '1') from generate_series(1, 400)});
is_deeply(
	least_holds(q{select from queue_pop('jobs', 8, max_bytes => 1000000)}),
	least_holds(q{select from queue_pop('jobs', 8)}),
	'a batch that is far below max_bytes takes no further hold');

# Starts a session, and returns its handle when it sleeps in a wait whose type matches.
sub blocked
{
	my ($name, $type, $sql) = @_;
	my $handle = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres') . " application_name=$name", '-c', $sql ], '<', \undef, '>', \my $out);

	$node->poll_sql("select count(*) > 0 from pg_stat_activity where application_name = '$name' and wait_event_type ~ '$type'")
	  or die "$name does not wait";
	return $handle;
}

# Lets the stopped session go on after the pause. So whoever is blocked has waited for at least that long, on any machine.
sub after_the_pause
{
	my @handles = @_;

	usleep($PAUSE_NS / 1000);
	append_to_file($node->data_dir . '/pgsql_tmp.qlog_step', '');
	ok($_->finish, 'a session ends well') foreach @handles;
	return sections();
}

sections();
my $sums = after_the_pause($node->stop_at('before-wal-insert', q{select queue_push('q', '1')}), blocked('second', 'Extension', q{select queue_push('q', '1')}));
cmp_ok($sums->{'turn in the WAL'}{longest}, '>=', $PAUSE_NS, 'a push behind a stopped ticket waits for the turn');
cmp_ok($sums->{'turn in the WAL'}{waited}, '>=', $sums->{'turn in the WAL'}{longest}, 'the sum includes the longest wait');

# A background worker may begin to write first. It then holds the write lock, and the session waits for that.
$sums = after_the_pause(
	$node->stop_at('after-reserve', q{select queue_push('local', '1')}),
	blocked('writer', 'Extension|LWLock', q{select queue_push('local', '1')}),
	blocked('reader', 'LWLock', q{select queue_pop('other')}));
cmp_ok($sums->{'write lock'}{held}, '>=', $PAUSE_NS, 'a writer holds the write lock until the entry before its own is filled');
cmp_ok($sums->{'write lock'}{longest}, '>=', $PAUSE_NS, 'a pop waits for that lock meanwhile');
cmp_ok($sums->{'state lock'}{$_}, '>', 0, "the state lock is timed too: $_") foreach qw(held waited);

done_testing();
