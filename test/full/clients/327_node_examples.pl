# The pages of the Node.js package, its work with real ORMs, and its workers in odd databases.
# Needs from npm: pg@8 knex@3.3.0 drizzle-orm@0.45.4 kysely@0.29.10 typeorm@1.1.4

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $package = "$ENV{TEST_INPUTS}/doc/clients/node";
my $dir = PostgreSQL::Test::Utils::tempdir;
my $node = QlogNode->started('main', conf => ['fsync = off'], extension => 0);
my $programs = 0;

mkdir "$dir/node_modules";
symlink $package, "$dir/node_modules/qlog-pg" or die $!;
my $superuser = $node->sql('select current_user');
local @ENV{qw(PGPORT PGUSER PGDATABASE)} = ($node->port, $superuser, 'postgres');

# Runs a module to its end, and returns what it has printed.
sub output_of
{
	my ($code) = @_;
	my $file = "$dir/program" . ++$programs . '.mjs';

	append_to_file($file, $code);
	my $finished = IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, 'node', $file ], '<', \undef, '>', \my $printed, '2>', \my $errors);
	return $finished ? $printed : "failed: $errors";
}

# Makes a database, and points the programs at it. Returns a function that runs SQL there.
sub database
{
	my ($name, $sql) = @_;

	$node->sql("create database $name");
	$node->safe_psql($name, $sql);
	$ENV{PGDATABASE} = $name;
	return sub { $node->safe_psql($name, $_[0]) };
}

# The same for a reader of the pages: an ordinary role, after the README's installation and doc/clients/schema.sql.
sub reader_database
{
	my ($name) = @_;

	$ENV{PGUSER} = $superuser;
	page_database($node, $name);
	@ENV{qw(PGUSER PGDATABASE)} = ('app', $name);
	$node->safe_psql($name, slurp_file("$ENV{TEST_INPUTS}/doc/clients/schema.sql"));
	return sub { $node->safe_psql($name, $_[0]) };
}

subtest 'the pages' => sub {
	local $ENV{PGUSER} = $ENV{PGUSER};
	my $payments = "select string_agg(id::text, ' ' order by id) from payment";
	my $pushes = q{select queue_push(case n when 1 then 'urgent' else 'payments' end, json_build_object('id', n, 'amount', 10 * n))
		from generate_series(1, 3) as n};
	my $batches = example_block('batches.mjs');

	my $sql = reader_database('batches');
	$sql->($pushes);
	is(output_of($batches->{code}), $batches->{output}, "$batches->{place} prints what it says");
	is($sql->($payments), '2 3', 'the batch is stored');

	my ($tests) = grep { $_->{code} =~ /runJob/ } page_blocks('doc/howto/testing.md', 'js');
	reader_database('tests')->($pushes);
	is(output_of($tests->{code}), $tests->{output}, "$tests->{place} prints what it says");

	$sql = reader_database('readme');
	is(output_of((page_blocks('doc/clients/node/README.md', 'js'))[0]{code}) . $sql->($payments), '1', 'the README');

	$sql = reader_database('frameworks');
	$sql->($pushes);
	is(output_of(q{
		import { integer, pgTable } from 'drizzle-orm/pg-core';
		import newKnex from 'knex';
		const [knex, payment] = [newKnex({ client: 'pg', connection: {} }), pgTable('payment', { id: integer(), amount: integer() })];
	} . (page_blocks('doc/howto/frameworks.md', 'js'))[0]{code} . q{
		const end = runner.run();
		while ((await knex('payment')).length < 3);
		runner.stop();
		await end;
		await knex.destroy()}) . $sql->($payments), '1 2 3', 'the handlers with ORMs');
};

subtest 'ORMs' => sub {
	local $ENV{QLOG_SCHEMA} = '"odd? $1"';
	database('orms', "create schema $ENV{QLOG_SCHEMA}; create extension qlog schema $ENV{QLOG_SCHEMA}; create table done ()");
	IPC::Run::run([ 'node', '--test-reporter=tap', "$package/test/orms.test.js" ], '<', \undef, '&>', \my $printed);
	is_deeply([ $?, scalar(() = $printed =~ /^ +ok /mg) ], [ 0, 7 ], 'four ORMs push, and three serve handlers') or diag $printed;
};

subtest 'another encoding and DateStyle' => sub {
	my $sql = database('latin', q{create extension qlog; alter database latin set DateStyle = 'German'; alter database latin set TimeZone = 'Asia/Kolkata';
		select queue_create(q, '{"retry_limit": 0}'), queue_push(q, to_json(now())) from unnest('{runner,binary}'::text[]) as q;
		alter database latin set client_encoding = latin1});
	is(output_of(q{
		import { Runner } from 'qlog-pg';
		const fail = (worker, { payload, pushed_at }) => {
			console.log(Math.abs(pushed_at - Date.parse(payload)) < 1800e3);
			worker.stop();
			throw new Error('5 \u20ac');
		};
		const runner = new Runner({}, { runner: (job) => fail(runner, job) });
		const binary = new Runner({ binary: true }, { binary: (job) => fail(binary, job) });
		await Promise.all([runner.run(), binary.run()])}), "true\ntrue\n", 'both runners read the time of the push');
	$node->wait_until(sub { $sql->('select count(*) from qlog_dead_letters') == 2 }, 'the dead letters');
	is($sql->("select count(*) from qlog_dead_letters where reason like '5 ' || chr(8364) || '%'"), 2, 'and their reasons arrive whole');
};

subtest 'a router' => sub {
	plan skip_all => 'this PostgreSQL has no PL/Proxy' unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
	my $behind = database('behind', 'create extension qlog');
	my $sql = database('router', qq{
		create extension qlog_router cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=behind');
		create user mapping for public server qlog;
		select qlog_router.spread('{0}');
		create table once (n int unique initially deferred);
		select queue_push('q', n::text, 'key') from generate_series(1, 3) as n});
	is(output_of(q{
		import { Runner } from 'qlog-pg';
		const runner = new Runner({}, { async q({ db, payload, attempt }) {
			if (payload === 2) await db.query('INSERT INTO once SELECT 2 FROM generate_series($1::int, 2)', [attempt]);
			if (payload === 3) runner.stop();
			console.log(payload);
		} });
		await runner.run()}), "1\n2\n2\n3\n", 'a job whose COMMIT fails runs again, in order');
	is($sql->('select n from once') . ' ' . $behind->('select acked from qlog_stat_queues'), '2 3', 'and is acknowledged after its COMMIT');
	$sql->("select queue_push('long', '1')");
	is(output_of(q{
		import { Runner } from 'qlog-pg';
		const log = (_, error) => { console.log(error.message); runner.stop(); };
		const runner = new Runner({}, { long: (job) => job.step('a', () => console.log('called')) }, { log });
		await runner.run()}), "steps do not work through a router\n", 'a step is refused');
};
$node->stop;

done_testing();
