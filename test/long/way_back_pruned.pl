# The first start gives back the merged indexes that the last release has piled up behind a dead letter. That release then reads
# the pruned directory, and follows as a standby with a copy of it.
# Needs the last release

use strict;
use warnings;

use File::Basename 'dirname';
use List::Util 'sum0';
use QlogAge ();
use QlogHistory;
use QlogLine ();
use QlogNode;
use Test::More;

plan skip_all => 'only 1.9 keeps those indexes' if (QlogHistory::listed())[-1]{version} ne '1.9';
plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};
QlogNode::plain_layout();

my $mix = 'dead letter, fixed keys';
my $released = dirname($ENV{TEST_RELEASED});
my $content = qq{select count(payload), count(distinct partition) from qlog_messages where state <> 'dead'
	union all select count(payload), 0 from qlog_dead_letters};

sub merged
{
	return grep { $_->{name} =~ /\.qdx$/ } QlogAge::log_files(@_);
}

sub merged_bytes
{
	return sum0 map { $_->{size} } merged(@_);
}

sub restart_with
{
	my ($node, $installation) = @_;

	$node->stop;
	$node->{_install_path} = $installation;
	$node->start;
	return;
}

my $primary = QlogNode->new('primary');
$primary->init(allows_streaming => 1);
$primary->append_conf('postgresql.conf', join "\n", @QlogAge::SETTINGS, 'qlog.reclaim_naptime = 1h', 'wal_keep_size = 1GB');
$primary->{_install_path} = $released;
$primary->start;
$primary->sql('create extension qlog');
QlogAge::create_mix($primary, $mix);
QlogAge::pass_traffic($primary, $mix, 1 .. 60);

# A backlog in the last files of the same merged index.
$primary->sql(qq{select count(queue_push('$mix', to_json(repeat('y', 4000)), 'key ' || n)) from generate_series(1, 250) n})
  foreach 1 .. 8;
$primary->wait_until(sub { grep { $_->{name} =~ /00000064\.qdx$/ } merged($primary) }, 'the files are merged');
$primary->append_conf('postgresql.conf', 'qlog.reclaim_naptime = 100ms');
$primary->reload;
$primary->poll_sql(q{select count(*) < 12 from qlog_files where queue is not null});
my $piled = merged_bytes($primary);
cmp_ok($piled, '>', 60 * 250 * 32, 'the last release keeps the cells of all deleted files');

restart_with($primary, undef);
$primary->wait_until(sub { merged_bytes($primary) < $piled / 5 }, 'the indexes are pruned');
is($primary->sql($content), "2000|250\n1|0", 'the first start gives them back, and everything is read');

my $standby = QlogLine::standby('standby', $primary);
restart_with($standby, $released);
$primary->sql(qq{select count(queue_push('$mix', to_json(repeat('z', 4000)), 'key ' || n)) from generate_series(1, 250) n});
QlogLine::same($standby, $primary, 'the last release follows');
is($standby->sql($content), "2250|250\n1|0", 'and reads everything there');
$standby->stop;

my @pruned = merged($primary);
restart_with($primary, $released);
is($primary->sql($content), "2250|250\n1|0", 'the last release opens the pruned directory, and reads everything');
is($primary->sql('select * from qlog_verify(deep => true)'), '', 'it finds the files intact');
is_deeply([ (merged($primary))[0] ], [ $pruned[0] ], 'it accepts the pruned index');
is($primary->sql(qq{select count(payload) from queue_pop('$mix', 5000, max_partitions => 1000, auto_ack => true)}),
	2250, 'and it delivers the backlog');
$primary->stop;

done_testing();
