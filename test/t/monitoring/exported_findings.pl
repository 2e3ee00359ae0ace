# The files of all three exporters deliver the findings, also from an extension that has not been updated.
# long/outages.pl runs the exporters themselves.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off'], extension => 0);
my %query_of;

foreach my $file (qw(postgres_exporter.yml cloudnativepg.yml sql_exporter.yml))
{
	($query_of{$file}) = slurp_file("$ENV{TEST_INPUTS}/doc/monitoring/$file") =~ /qlog_health:?\n.*?query: \|\n(.*?GROUP BY[^\n]*)/s;
}
$node->sql(q{create role prometheus in role pg_monitor;
	create schema qlog; grant usage on schema qlog to public; create extension qlog schema qlog version '1.10'});
$node->sql(q{set search_path = qlog;
	select queue_create('paused'), queue_pause('paused', 'both');
	select queue_create('failing', '{"retry_delay": "1 h"}'), queue_subscribe('failing', 'audit');
	select count(queue_push('failing', '1')) from generate_series(1, 10);
	select queue_nack(min(lease_id)) from queue_pop('failing', 10, 'audit')});

foreach my $version ('released', 'present')
{
	foreach my $file (sort keys %query_of)
	{
		# The findings without a queue depend on the machine.
		my @rows = grep { !/postgres\|\|/ } sort split /\n/, $node->sql("set role prometheus; begin; $query_of{$file}; commit");
		my $name = $file eq 'sql_exporter.yml' ? 'qlog_health_findings|' : '';

		is_deeply(\@rows, [ map { "${name}postgres|$_|1" } 'failing|audit|only_failures|critical', 'paused||paused|warning' ],
			"$file, with the $version extension");
	}
	$node->sql('alter extension qlog update');
}

$node->stop;
done_testing();
