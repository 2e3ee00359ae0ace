# The programs of the last release go on working while their server is upgraded: through its restart with today's library,
# and before, during and after ALTER EXTENSION. None of them is restarted, no job is lost, and no job's rows commit twice.
# Needs the last release
# Needs the last release's console
# Needs: postgresql-VERSION-plproxy python3-psycopg python3-celery
# Needs: default-jdk-headless libpostgresql-jdbc-java libhikaricp-java libslf4j-java golang-go golang-github-lib-pq-dev php-cli php-pgsql
# Needs: ruby ruby-pg ruby-railties ruby-activerecord ruby-activejob ruby-actionmailer
# Needs from npm: pg@8 lossless-json@4.3.4
#
# The applications are in test/releases/rolling. In each round, they begin work of every kind, and leave it running, waiting, paused or dead.
# Then the server changes, and they finish that work. Each job writes a row into the table "done".

use strict;
use warnings;

use File::Basename 'dirname';
use File::Spec;
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogExample;
use QlogNode;
use QlogPage;
use QlogRails;
use Test::More;

plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};

my $released = "$ENV{TEST_INPUTS}/released";
my $dir = File::Spec->rel2abs(PostgreSQL::Test::Utils::tempdir);
my ($release) = slurp_file("$ENV{TEST_INPUTS}/doc/changelog.md") =~ /^## (\S+)/m;
my ($version) = $release =~ /^(\d+\.\d+)/;
my @applications = qw(python node celery rails console);
my (%programs, %logs, @examples);

END { local $? = $?; $_->kill_kill(grace => 1) foreach values %programs; }

my @rows_of_runner = (qw(plain retried refused held kept rejected exhausted paused follow-up final), 'refused key', 'paused key', 'paused group',
	map { ("waiting $_", "running $_") } qw(first flaky last));
my %exactly_once = (python => \@rows_of_runner, node => \@rows_of_runner);

# These acknowledge a job after its COMMIT, as does a runner behind a router.
my %at_least_once = (celery => [qw(retried held chained delayed)], rails => [qw(retried held delayed)]);
my @routed_rows = qw(plain retried routed);

sub released_server
{
	my ($name, @conf) = @_;
	my $node = QlogNode->new($name);

	$node->init;
	$node->append_conf('postgresql.conf', join "\n", "listen_addresses = '127.0.0.1'", 'fsync = off', 'log_statement = none', @conf);
	$node->{_install_path} = dirname($ENV{TEST_RELEASED});
	$node->start;
	return $node;
}

my $node = released_server('main', 'max_connections = 150');
my $router = released_server('router', "qlog.data_directory = '/dev/null'");

sub as_app { return $node->safe_psql('shop', "set role app; $_[0]") }
sub announce { return append_to_file("$dir/$_[0]", '') }

sub start_program
{
	my ($name, @command) = @_;

	$logs{$name} = $node->logfile =~ s/\.log$/_$name.log/r;
	return $programs{$name} = IPC::Run::start(\@command, '<', '/dev/null', '&>', $logs{$name});
}

sub has_ended { $programs{ $_[0] }->reap_nb; return !$programs{ $_[0] }->pumpable }

# Waits for a condition, but fails at once if a program ends meanwhile.
sub await
{
	my ($condition, $what) = @_;

	return $node->wait_until(
		sub {
			die "$_ has ended while the test waited for $what:\n" . substr(slurp_file($logs{$_}), -2000) foreach grep { has_ended($_) } keys %programs;
			die $_->name . " has ended:\n" . slurp_file($_->{output}) foreach grep { !$_->is_alive } @examples;
			return $condition->();
		},
		$what);
}

# The modules read the pages and the example workers of the last release.
sub install
{
	local $ENV{TEST_INPUTS} = $released;
	my $done = 'create table done (program text, round int, what text); grant all on done to app';

	page_database($node, 'shop');
	$node->safe_psql('shop', "create extension qlog_jobs schema qlog; grant pg_monitor to app; $done");
	as_app(slurp_file("$released/doc/clients/schema.sql"));
	@examples = map { QlogExample->new($node, $_) } qw(java go ruby php);

	# A pop whose reply the restart has cut off keeps its job until the lease ends. On a busy machine, other leases may end too.
	$_->set(lease => '10 s'), $_->set(retry_limit => 100) foreach @examples;
	as_app(q{
		select queue_create(program || ' ' || kind) from unnest('{python,node}'::text[]) program,
			unnest('{plain,kept,long,fragile,unique,paused,stream,routed,shared}'::text[]) kind;
		select queue_subscribe(queue, 'audit'), queue_unsubscribe(queue, '') from qlog_queues where queue ~ 'shared';
		select queue_create('celery'), queue_create('active_job.default');
		select queue_set(queue, 'lease', '10 s'), queue_set(queue, 'retry_limit', '100'), queue_set(queue, 'retry_delay', '50 ms') from qlog_queues;
		select queue_set(queue, 'retry_limit', '1'), queue_set(queue, 'lease', '1 h') from qlog_queues where queue ~ 'fragile';
		select queue_set(queue, 'dedup_window', '1 h') from qlog_queues where queue ~ 'stream'});

	$router->sql('create role app login; create database shop');
	$router->safe_psql('shop', qq{
		create schema qlog; grant usage on schema qlog to public; alter database shop set search_path = public, qlog;
		create extension qlog_router schema qlog cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=shop');
		create user mapping for public server qlog; grant usage on foreign server qlog to app;
		select qlog_router.spread('{0}'); $done});
	return;
}

sub start_rails
{
	my ($name, $task) = @_;
	local $ENV{TEST_INPUTS} = $released;
	my $app = QlogRails->new('app/jobs/write_job.rb' => slurp_file("$dir/write_job.rb"));

	$app->append('Rakefile', "task(rounds: :environment) { WriteJob.take_part }\n");
	$logs{$name} = "$app->{dir}/output";
	return $programs{$name} = $app->start($task);
}

sub start_programs
{
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');
	local @ENV{qw(ROUNDS ROUTER PYTHONPATH)} = ($dir, 'postgresql://127.0.0.1:' . $router->port . '/shop', "$released/doc/clients/python:$dir");

	system_or_bail('sh', '-ec', qq{
		cd '$dir'; cp '$ENV{TEST_INPUTS}'/test/releases/rolling/* .; tar -xzf '$released/qlog-console.tgz'
		mkdir node_modules; ln -s '$released/doc/clients/node' node_modules/qlog-pg});
	start_program(python => 'python3', "$dir/runner.py");
	start_program(node => 'node', "$dir/runner.mjs");
	start_program(celery => 'python3', "$dir/tasks.py");
	start_program(celery_worker => qw(python3 -m celery -A tasks worker --concurrency 2));
	start_program(console => 'node', "$dir/console.mjs", "$dir/package/dist/qlog-console.cjs", '--port=0', '--timeout=180');
	start_program(shell => 'bash', "$released/doc/clients/shell/worker.sh");
	start_rails(rails => 'rounds');
	start_rails(rails_worker => 'qlog:work');
	$_->start foreach @examples;
	return;
}

sub play_half
{
	my ($half) = @_;

	announce($half);
	foreach my $name (@applications)
	{
		await(sub { -e "$dir/$name $half" }, "$name to $half");
	}
	return;
}

# The rows of a round, by their program.
sub rows_in
{
	my ($server, $round, $distinct) = @_;
	my $rows = $server->safe_psql('shop', qq{select $distinct program, what collate "C" from done where round = $round order by 2});
	my %rows;

	push @{ $rows{ $_->[0] } }, $_->[1] foreach map { [ split /\|/ ] } split /\n/, $rows;
	return \%rows;
}

# The follow-up of a flow comes some time after its last member has left its queue.
sub await_rest
{
	my ($round) = @_;
	my $rests = qq{select (select count(*) = 2 from done where round = $round and what = 'follow-up')
		and (select sum(depth + delayed) = 0 from qlog_stat_queues where queue !~ 'stream|pidbox|celeryev')};

	return if eval { await(sub { as_app($rests) eq 't' && !grep { !$_->is_drained } @examples }, "the jobs of round $round") };
	die $@, "These jobs are left:\n", as_app(q{select queue, state, left(payload::text, 100), last_error from qlog_messages where queue !~ 'stream'}), "\n";
}

# round_ok(WHAT, CHANGE, holds => each example worker is in a job's transaction during the change)
sub round_ok
{
	my ($what, $change, %params) = @_;
	my $round = 1 + as_app('select coalesce(max(round), 0) from done');
	my @ids = map { 100 * $round + $_ } 1 .. 10;

	play_half("begin $round");
	as_app("select queue_push('payments', json_build_object('id', id, 'amount', 1)) from unnest(array[$ids[0], $ids[1]]) id");
	foreach my $example (@examples)
	{
		$example->hold($ids[0]) if $params{holds};
		$example->push_jobs(@ids);
		$example->await_held if $params{holds};
	}
	$change->();
	$_->let_go foreach @examples;
	play_half("finish $round");
	await_rest($round);
	unlink "$dir/restart";

	my ($rows, $distinct_rows, $routed) = (rows_in($node, $round, ''), rows_in($node, $round, 'distinct'), rows_in($router, $round, 'distinct'));

	is_deeply($rows->{$_}, [ sort @{ $exactly_once{$_} } ], "$what: $_ commits the rows of each job once") foreach sort keys %exactly_once;
	is_deeply($distinct_rows->{$_}, [ sort @{ $at_least_once{$_} } ], "$what: $_ runs each job") foreach sort keys %at_least_once;
	is_deeply($routed, { map { $_ => \@routed_rows } keys %exactly_once }, "$what: so do both runners behind the router");

	my $payments = "select string_agg(id::text, ' ' order by id) from payment where id / 100 = $round";

	is($_->value($payments), "@ids", "$what: the example for " . $_->name . ' commits each row once') foreach @examples;
	is(as_app($payments), "@ids[0, 1]", "$what: so does the one for the shell");
	return is(as_app('select queue, left(reason, 200) from qlog_dead_letters'), '', "$what: no job stays dead");
}

# The pushes of the streams may fail until the end of this round.
sub restart_with_todays_files
{
	my ($server) = @_;

	announce('restart');
	$server->stop;
	$server->{_install_path} = undef;
	$server->start;
	$node->poll_sql('select true');
	$_->reconnect foreach @examples;

	my $count = q{select count(*) from done where round = 0 and program = };
	my %before = map { $_ => as_app("$count '$_'") } keys %exactly_once;

	return await(sub { !grep { as_app("$count '$_'") < $before{$_} + 5 } keys %before }, 'the streams');
}

# Updates qlog first, and each extension in a transaction of its own. Returns the names.
sub update_extensions
{
	my ($server, $database) = @_;
	my @names = split /\n/, $server->safe_psql($database, 'select name from pg_available_extensions where installed_version <> default_version order by name');

	$server->safe_psql($database, "alter extension $_ update") foreach @names;
	return @names;
}

sub update_all
{
	update_extensions($router, 'shop');
	note "$_: " . join ', ', update_extensions($node, $_) foreach 'shop', map { $_->name } @examples;
	return;
}

install();
start_programs();
round_ok('with the last release', sub { });
round_ok('through the restart', sub { restart_with_todays_files($node) }, holds => 1);
is(scalar(() = slurp_file($node->logfile) =~ /qlog: starting release \Q$release\E\n/g), 1, "only the second start has the library of $release");
round_ok("before the update, through the router's restart", sub { restart_with_todays_files($router) });
round_ok('through the update', \&update_all);
is(as_app(q{select distinct extversion from pg_extension where extname in ('qlog', 'qlog_jobs')}), $version, "both extensions have version $version");
round_ok('after the update', sub { });

announce('end');
foreach my $name (sort keys %exactly_once)
{
	my $count;

	$node->wait_until(sub { ($count) = slurp_file($logs{$name}) =~ /^streamed (\d+)$/m }, "the end of the stream of $name");
	$node->wait_until(sub { as_app("select depth = 0 from qlog_stat_queues where queue = '$name stream'") eq 't' }, 'its jobs');
	is(as_app("select string_agg(what, ' ' order by what::int) from done where round = 0 and program = '$name'"),
		join(' ', 1 .. $count), "each push of the Producer of $name has one row");
}

announce('stop');
$programs{$_}->signal('TERM') foreach qw(celery_worker rails_worker shell);
$_->signal('TERM') foreach @examples;
foreach my $name (sort keys %programs)
{
	$node->wait_until(sub { has_ended($name) }, "the end of $name");
	ok((delete $programs{$name})->finish, "$name ends without an error") or diag slurp_file($logs{$name});
}
is($_->await_exit >> 8, $_->name eq 'java' ? 143 : 0, 'so does the example for ' . $_->name) foreach @examples;
is($node->safe_psql('shop', 'select * from qlog_verify(deep => true)'), '', 'the queues are intact');
ok(!$_->log_contains(qr/terminated by signal/), $_->name . ' has never crashed') foreach $node, $router;
$_->stop foreach $router, $node;

done_testing();
