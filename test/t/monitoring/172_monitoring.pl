# The list of metrics, the files made from it, qtop and qlog_report, all as a role that may only monitor.

use strict;
use warnings;

use IPC::Run ();
use JSON::PP;
use List::Util qw(sum0);
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $dir = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started('main', conf => [ "qlog.history_interval = '100ms'", 'qlog.max_waiters = 10' ]);
my $hostile = '</script><img src=x> $(exit) \\';

$node->poll_sql('select count(*) > 0 from qlog_stat_log_history');
$node->sql(qq{
	create role watcher login in role pg_monitor; create role guest login;
	select queue_create('orders', '{"max_bytes": "1 GB", "retention": "1 day", "retention_bytes": "1 GB"}');
	select queue_push('$hostile', '"secret"'), queue_push('orders', '1') from generate_series(1, 3);
	select queue_reject(lease_id, reason => 'secret') from queue_pop('$hostile');
	create function idle(jsonb) returns void language sql as '';
	select handler_set('orders', 'idle', workers => 0), schedule_set('orders', 'far', '1000 days');
	select qlog_checkpoint()});
$node->poll_sql('select sum(pushed) = 6 from qlog_stat_history');

# The metrics of replication need a standby; long/173_prometheus.pl has one.
my @explained = slurp_file("$inputs/test/docs/metrics.txt") =~ /^(\w+)\t/mg;
my ($section) = slurp_file("$inputs/doc/reference/server.md") =~ /^## Metrics\n(.*)/ms;
my @on_page = map { /`(\w+)`/g } $section =~ /^- ([^:]*):/mg;
my @listed = grep { !/^qlog_(?:follower|replication)_/ } @on_page;
my @served = split /\n/, $node->sql(q{set role watcher; select distinct regexp_replace(metric, '_(bucket|sum|count)$', '') from qlog_metrics});
is_deeply([ sort @listed ], [ sort @served ], 'doc/reference/server.md lists the metrics of the view');
is_deeply([ sort @explained ], [ sort @on_page ], 'each of them has a help text');
unlike($node->sql("explain select * from qlog_metrics where subsystem = 'log'"), qr/qlog_stat_queues/, 'one subsystem is read alone');

command_ok([ $^X, "$inputs/test/docs/monitoring.pl", $dir ], 'the files for exporters and Grafana can be made');
ok(slurp_file("$dir/$_") eq slurp_file("$inputs/doc/monitoring/$_"), qq{$_ is up to date ("make reference" writes it)})
  foreach grep { /^\w/ } slurp_dir($dir);

# Both tools must find the extension in any schema.
$node->sql('create schema "My Queues"; grant usage on schema "My Queues" to public; alter extension qlog set schema "My Queues"');
my $connection = $node->connstr('postgres');

my $screen = '';
my $qtop = IPC::Run::start([ 'psql', '-XqA', '-U', 'watcher', '-v', 'every=0.1', '-f', "$inputs/doc/monitoring/qtop.sql", $connection ],
	'<', \undef, '>', \$screen, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));
$qtop->pump until $screen =~ /^orders\|0\|/m;
$node->sql(q{select "My Queues".queue_push('orders', '1') from generate_series(1, 1000)});
$qtop->pump until $screen =~ /^orders\|0\|0\|0\|1003\|/m;
$qtop->kill_kill;
like($screen, qr/^orders\|\|\|\|3\|.*^orders\|[1-9]\d*\|0\|0\|1003\|/ms, 'qtop shows the rate since its previous round');

sub report_data
{
	my ($page) = run_command([ 'qlog_report', '-Uwatcher', '--output=-', @_, $connection ]);

	unlike($page, qr/secret|<img|\@include/, 'the report holds no payload, no reason and no foreign markup');
	return decode_json($page =~ m{id="data">(.*?)</script>}s ? $1 : 'no data');
}
my $data = report_data();
is_deeply({ map { $_->{queue} => "$_->{depth} $_->{dead}" } @{ $data->{queues} } }, { $hostile => '2 1', orders => '1003 0' }, 'it has the queues');
is(sum0(map { $_->[2] } grep { $_->[0] eq $hostile } @{ $data->{history} }), 3, 'and their history');
is(sum0(map { $_->[2] } grep { $_->[0] eq $hostile } @{ report_data('--last', '1 ms')->{history} }), 0, 'which --last shortens');

program_help_ok('qlog_report');
program_version_ok('qlog_report');
program_options_handling_ok('qlog_report');
command_fails_like([ 'qlog_report', '-o', "$dir/page", '-U', 'guest', $connection ], qr/permission denied.*GRANT pg_monitor/s, 'without the privilege');
command_fails_like([ 'qlog_report', '-o', "$dir/page", '-d', $node->connstr('template1') ], qr/not installed/, 'without the extension');
ok(!-e "$dir/page", 'a failure writes no file');

$node->stop;
done_testing();
