# The routes for messages of release 1.11, through an upgrade. Its dumps restore whole, and again after a second dump.
# Between the restart and the update, a database that has used a route dumps its jobs, or fails with the command to run.
# Needs release 1.11

use strict;
use warnings;

use File::Basename 'dirname';
use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

plan skip_all => 'that release is built from the git history' unless $ENV{TEST_RELEASED};

my $node = QlogNode->new('main');
$node->init;
$node->append_conf('postgresql.conf', 'fsync = off');
$node->{_install_path} = dirname($ENV{TEST_RELEASED});
$node->start;

my $push = q{select queue_push('mail', to_json(n)) from generate_series(1, 3) as n};
my %routes = (
	extension => {
		setup => qq{create extension qlog_dump_messages; $push;
			grant all on all tables in schema _qlog_dump_messages to app; grant all on all functions in schema _qlog_dump_messages to app}
	},
	foreign_table => {
		setup => qq{$push; create foreign table mail (message_id uuid, payload json) server queue_copy options (queue 'mail')},
		options => ['--include-foreign-data=queue_copy'],
		command => 'ALTER EXTENSION qlog UPDATE'
	},
	pgmq => {
		setup => q{create extension pgmq; select pgmq.create('mail'); select pgmq.send('mail', to_jsonb(n)) from generate_series(1, 3) as n;
			grant all on all functions in schema pgmq to app},
		command => 'ALTER EXTENSION pgmq UPDATE'
	});
my $copies = 0;

# Restores a dump, and checks its jobs. Returns the name of the copy.
sub restores_whole
{
	my ($dump, $name) = @_;
	my $copy = 'copy_' . ++$copies;

	is($dump->{status}, 0, "$name: the dump succeeds") or diag $dump->{errors};
	$node->sql("create database $copy");
	my $restore = run_tool($node, qw(psql -Xq -1 -v ON_ERROR_STOP=1 -f -), $copy, \$dump->{output});
	is($restore->{status}, 0, "$name: the restore succeeds") or diag $restore->{errors};
	is($node->safe_psql($copy, q{select string_agg(payload::text, ' ' order by payload::text) from qlog_messages}), '1 2 3', "$name: it has each job once");
	return $copy;
}

sub dump_by_route { return run_tool($node, 'pg_dump', @{ $routes{ $_[0] }{options} // [] }, $_[0]) }

$node->sql('create role app');
$node->safe_psql(new_database($node, $_), $routes{$_}{setup}) foreach sort keys %routes;
new_database($node, 'plain');
my %old_dumps = map { $_ => dump_by_route($_) } keys %routes;

$node->stop;
delete $node->{_install_path};
$node->start;

foreach my $route (sort keys %routes)
{
	my $copy = restores_whole($old_dumps{$route}, "$route, from 1.11");
	restores_whole(run_tool($node, 'pg_dump', $copy), "$route, dumped a second time");

	my $between = dump_by_route($route);
	if (my $command = $routes{$route}{command})
	{
		is($between->{status}, 1, "$route, before the update: the dump fails");
		like($between->{errors}, qr/\Q$command/, "$route, before the update: it names the command");
	}
	else
	{
		restores_whole($between, "$route, before the update");
	}

	like(
		run_tool($node, qw(psql -X), $route, '-c', 'alter extension qlog update')->{errors},
		qr/staging gets the jobs.*--exclude-table-data='\*\.qlog_dumped_messages'/s,
		"$route: the update names the flag for a copy without jobs");
	if ($route eq 'pgmq')
	{
		like(dump_by_route($route)->{errors}, qr/ALTER EXTENSION pgmq UPDATE/, 'pgmq: its own update is still needed');
		$node->safe_psql($route, 'alter extension pgmq update');
	}
	restores_whole(run_tool($node, 'pg_dump', $route), "$route, after the update");
}

like(
	run_tool($node, qw(psql -X plain -c), 'create extension qlog_dump_messages')->{errors},
	qr/Run ALTER EXTENSION qlog UPDATE/,
	'before the update, installing qlog_dump_messages names the command');

$node->stop;
done_testing();
