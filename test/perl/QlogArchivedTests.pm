# The tests of the clusters and the dump that a release has stored, for each release that has handlers and schedules.
# Both functions take a QlogArchived.

package QlogArchivedTests;

use strict;
use warnings;

use Exporter 'import';
use QlogNode;
use Test::More;

our @EXPORT = qw(stored_clusters_ok stored_dump_ok);

sub stored_clusters_ok
{
	my ($release) = @_;

	$release->clusters_open_whole;

	# Before the update, only the SQL of the last release must work in full.
	if ($release->is_last)
	{
		my $node = $release->node('flat-killed');

		$node->start;
		$release->shows($node, 'flat-killed', $_, "$_.sql prints the same before the update") foreach qw(look take);
		$node->stop;
	}

	# The server finds the stored handler and schedule of the queue "served" by itself.
	foreach my $cluster (qw(flat-killed shared-standby-killed))
	{
		my $node = $release->node($cluster, 'qlog.max_handler_workers = 2');

		$node->start;
		$node->promote if $cluster =~ /standby/;
		foreach my $version ('as stored', 'updated')
		{
			$release->update($node, $cluster) if $version eq 'updated';
			foreach my $db ($release->databases($cluster))
			{
				$node->safe_psql($db, qq{delete from fixture.handled; select queue_push('served', '"$version"')});
				ok( $node->poll_query_until($db, qq{
						select count(*) filter (where payload = '"$version"') = 1
							and bool_or(schedule = 'each second' and payload = '"tick"')
						from fixture.handled where queue = 'served'}),
					"$cluster, $db, $version: the schedule ticks, and the handler takes ticks and messages");
			}
		}
		$node->stop;
	}
	return;
}

sub stored_dump_ok
{
	my ($release) = @_;
	my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

	# The objects of the dump belong to "postgres", whoever runs the test.
	$node->sql(q{select 'create role postgres superuser login' where to_regrole('postgres') is null \gexec});
	local $ENV{PGUSER} = 'postgres';
	$node->sql('create role keeper; create role writer; create role reader; create role runner login');
	$node->sql('create database restored');
	my ($failed, undef, $errors) = $node->psql('restored', '\i ' . $release->dump_file);
	is($failed, 0, 'the dump is restored') or diag $errors;
	$release->shows($node, 'dump', 'look_dump', 'has all that was dumped');

	$node->stop('immediate');
	$node->start;
	$release->shows($node, 'dump', 'look_dump', 'also after a crash');

	is($node->safe_psql('restored', 'select count(*) from fixture.handled where schedule is not null'),
		0, 'its schedules are held');
	$node->safe_psql('restored', 'select qlog_finish_move()');
	ok($node->poll_query_until('restored', q{select bool_or(schedule = 'each second') from fixture.handled}),
		'and tick for their handler after the move');
	$node->stop;
	return;
}

1;
