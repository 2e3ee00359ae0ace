# Release 1.11 logged a refusal as a conflict, and let a message be due at any finite time. Today's library follows such a
# primary as its standby, and opens its checkpoint and its log. The messages keep their waits, and hold no key.
#
# Only 1.11 can make such a cluster, so delete this test once the last release is another one.
# Needs the last release

use strict;
use warnings;

use File::Basename 'dirname';
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogLine ();
use QlogNode;
use Test::More;

die 'the last release logs refusals as today, so delete this test' if (QlogHistory::listed())[-1]{version} !~ /^1\.11\b/;
plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};

my $primary = QlogNode->new('primary');
$primary->{_install_path} = dirname($ENV{TEST_RELEASED});
$primary->init(allows_streaming => 1);
$primary->append_conf('postgresql.conf', "qlog.max_pop_wait = '3 min'\nqlog.checkpoint_timeout = '1 h'");
$primary->start;
$primary->sql('create extension qlog');

my $standby = QlogLine::standby('standby', $primary);
my @queues = qw(logged stored);
my $messages = q{select queue, partition, payload, state, attempt, last_error, visible_at from qlog_messages
	where state <> 'ready' order by 1, 2, position};

sub format_of { return (slurp_file($_[0]->qlog_dir . '/IDENTITY') =~ /\Aformat_version = (\d+)$/m)[0] }

# In each key, the first job waits and the second is ready.
sub fill
{
	my ($queue) = @_;
	my $first_of = "where queue = '$queue' and payload::text = '1' and partition";

	$primary->sql(qq{
		select queue_create('$queue', '{"partition_concurrency": 20, "retry_limit": 50, "retry_delay": "1 h"}');
		select queue_push('$queue', to_json(n), key) from generate_series(1, 2) n, unnest('{refused,conflict,far,last}'::text[]) key order by n;
		select queue_back_off(lease_id, null, '1 day', '429', true) from queue_pop('$queue', partition => 'refused');
		select queue_fail(lease_id, null, '55P03', 'locked') from queue_pop('$queue', partition => 'conflict');
		select count(*) from unnest('{far,last}'::text[]) key, queue_pop('$queue', partition => key);
		update qlog_messages set visible_at = '9999-12-31 00:00+00' $first_of = 'far';
		update qlog_messages set visible_at = now() + '1 day' $first_of = 'conflict';
		update qlog_messages set visible_at = '294276-12-31 00:00+00' $first_of = 'last';
		select queue_resume('$queue', 'pop')});
	return;
}

sub opens_whole
{
	my ($node, $before, $what) = @_;

	is($node->sql($messages) =~ s/\|294247-.*//gr, $before =~ s/\|294247-.*//gr, "$what: the messages wait as before");
	is( $node->sql("select string_agg(partition || payload, ' ' order by partition) from queue_pop('$_', 9, max_partitions => 9)"),
		'conflict2 far2 last2 refused2', "$what: no key of the queue $_ is held") foreach @queues;
	return;
}

fill('stored');
$primary->sql('select qlog_checkpoint()');
fill('logged');

# A batch is refused twelve times while nothing succeeds, which 1.11 does not split.
$primary->sql(q{select queue_create('batch'); select count(queue_push('batch', '1')) from generate_series(1, 8)});
$primary->sql(q{select queue_resume('batch', 'pop'); update qlog_messages set visible_at = now() where queue = 'batch';
	select queue_back_off(min(lease_id), null, '1 h') from queue_pop('batch', 8, wait => '3 min')}) foreach 1 .. 12;
$primary->sql(q{select queue_push('batch', '2')});

my $before = $primary->sql($messages);
is(scalar(split /\n/, $before), 16, 'sixteen messages wait');
is(format_of($primary) . ' ' . format_of($standby), '7 8', "only the standby runs today's library");
QlogLine::same($standby, $primary, 'it follows');

$primary->kill9_everything;
$standby->promote;
opens_whole($standby, $before, 'promoted');
$standby->stop;

$primary->{_install_path} = undef;
$primary->start;
opens_whole($primary, $before, 'upgraded');
is(format_of($primary), 8, 'the directory has the new version');
$primary->stop;

done_testing();
