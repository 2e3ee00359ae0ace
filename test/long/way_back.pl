# Today's library and the last release open each other's queues, stopped or killed, and follow each other as standbys.
# That holds while both have the same stored format, and the extensions have the versions of the release.
# Needs the last release

use strict;
use warnings;

use File::Basename 'dirname';
use PostgreSQL::Test::Utils;
use QlogEveryState;
use QlogHistory;
use QlogLine ();
use QlogMixed;
use QlogNode;
use QlogRelease;
use Test::More;

my ($release) = slurp_file("$ENV{TEST_INPUTS}/doc/changelog.md") =~ /^## (\S+)/m;
my $last_release = QlogHistory::last_release();
my ($format) = slurp_file("$ENV{TEST_INPUTS}/src/core/dir/dir.h") =~ /^#define QC_DIR_VERSION (\d+)/m;
my ($last_format) = slurp_file("$ENV{TEST_INPUTS}/test/stored/$last_release.formats") =~ /^(\d+) \w+ data directory$/m;

plan skip_all => "$last_release refuses the stored format of $release" if $format != $last_format;
plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};

sub start_with
{
	my ($node, $library) = @_;
	my $mark = -s $node->logfile // 0;

	$node->{_install_path} = $library eq 'old' ? dirname($ENV{TEST_RELEASED}) : undef;
	$node->start;
	$node->poll_sql('select count(*) >= 0 from qlog_queues');
	is($node->log_contains("qlog: starting release \Q$release\E\n", $mark) ? 'new' : 'old', $library, $node->name . " runs the $library library");
	return;
}

# The last release creates all extensions, as on a server that is then upgraded.
my $primary = QlogNode->new('first');
$primary->init(allows_streaming => 1);
$primary->append_conf('postgresql.conf', "wal_keep_size = 1GB\nqlog.recovery_wait = 3min");
$primary->{_install_path} = dirname($ENV{TEST_RELEASED});
$primary->start;
$primary->sql('create extension qlog');

my $load = QlogMixed->new($primary);
my $standby = QlogLine::standby('second', $primary);
my $turn = 0;

fill_work($primary, QlogRelease::version($last_release));
$primary->sql(q{create extension pgmq; select pgmq.create('reads'); select queue_set('reads', 'retry_limit', '2');
	select queue_create('fair', '{"fair_partitions": true, "partition_concurrency": 20, "lease": "1 h", "retry_delay": "0"}');
	select queue_create('ids', '{"dedup_window": "1 d"}');
	select queue_create('shared'), queue_subscribe('shared', 'billing')});
my $contents = work_contents($primary);

sub refuse_jobs
{
	return $primary->sql(q{
		select queue_back_off(min(lease_id), null, '1 h', '503', true) from queue_pop('fair', 3);
		select queue_back_off(min(lease_id), null, '1 day', '429', false) from queue_pop('fair', 3);
		select queue_resume('fair')});
}

# A replay must reach the same result wherever the primary has made a choice: fair pops, conflicts, and failed batches of pgmq.
sub make_choices
{
	$turn++;
	$primary->sql(qq{select count(queue_push('fair', to_json(n), 'tenant $turn ' || n % 5)) from generate_series(1, 60) n;
		select pgmq.send('reads', to_jsonb(n)) from generate_series(1, 10) n;
		select count(queue_push('ids', '1', 'key ' || n, n::text)) from generate_series(1, 2000 * $turn) n});
	$primary->sql("select queue_fail(min(lease_id), null, '$_', 'it has failed') from queue_pop('fair', 10) having count(*) > 0")
	  foreach qw(55P03 53100 40001 22012);
	$primary->sql(q{select count(*) from pgmq.read('reads', 0, 5); select pg_sleep(0.05)}) foreach 1 .. 5;
	refuse_jobs();

	# The last release knows no delete that keeps the dedup ids of finished messages, and reads it as any other.
	$primary->safe_psql('postgres', qq{select queue_push('shared', '1', dedup_id => '$turn.' || n) from generate_series(1, 10) n;
		select queue_pop('shared', 5, 'billing', auto_ack => true); delete from qlog_messages where queue = 'shared'});

	# Nor does it know the UPDATE that makes a dead letter, and replays it as a delete and a new letter.
	$primary->sql(q{select queue_push('shared', '2')});
	$primary->sql(q{update qlog_messages set state = 'dead' where queue = 'shared'}) if !defined $primary->{_install_path};
	is($primary->sql(q{select depth from qlog_stat_queues where queue = 'ids'}), 2000 * $turn, 'the earlier dedup ids are known');
	return;
}

# The digests of the queues that no timer changes.
sub resting_digests { return $primary->sql(q{select digest from unnest('{journal, ids, shared}'::text[]) q, qlog_state_digest(q)}); }

$_->stop foreach $primary, $standby;
start_with($primary, 'new');
start_with($standby, 'old');

foreach my $ending ('stopped', 'killed')
{
	foreach my $libraries ([qw(new old)], [qw(old new)])
	{
		my ($before, $after) = @$libraries;
		my $what = "$ending with the $before library, opened with the $after one";

		$load->start($primary);
		$load->advance(500);
		make_choices();
		$load->stop;
		QlogLine::same($standby, $primary, "the $after library follows the $before one");

		my $digests = resting_digests();
		if ($ending eq 'stopped')
		{
			$_->stop foreach $primary, $standby;
		}
		else
		{
			$load->start($primary);
			$load->advance(200);
			$_->kill9_everything foreach $primary, $standby;
			$load->stop;
		}
		start_with($primary, $after);
		start_with($standby, $before);
		is(resting_digests(), $digests, "$what: the digests stay") if $ending eq 'stopped';
		QlogLine::same($standby, $primary, $what);
		$load->check($primary, $what);
		is(work_contents($primary), $contents, "$what: messages of every state, outcomes and flows stay");
		is($primary->sql('select * from qlog_verify(deep => true)'), '', "$what: the files are intact");
	}
}

# The old library takes all messages to their end.
$standby->promote;
$primary->stop;
start_with($primary, 'old');
finish_work_ok($primary);
$primary->stop;
$load->check($standby, 'promoted with the old library');
$load->drain($standby);
$standby->stop;

done_testing();
