# The Producers of both packages: their examples, a server that is killed, a changed extension, and a router.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogProducers;
use QlogWire;
use Test::More;

my $packages = "$ENV{TEST_INPUTS}/doc/clients";
my $node = QlogNode->started('main', conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $programs = 0;

local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER PYTHONPATH)} =
  ($node->host, $node->port, 'postgres', $node->sql('select current_user'), "$packages/python");
mkdir "$dir/node_modules" or die $!;
symlink "$packages/node", "$dir/node_modules/qlog-pg" or die $!;

sub output_of
{
	my ($language, $code) = @_;
	my ($program, $ending) = $language eq 'js' ? qw(node mjs) : qw(python3 py);
	my $file = "$dir/program" . ++$programs . ".$ending";

	append_to_file($file, $code);
	return join '', run_command([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, $program, $file ]);
}

foreach my $language (qw(js python))
{
	is(output_of($language, $_->{code}) . "\n", $_->{output}, "$_->{place} prints what it says")
	  foreach page_blocks('doc/reference/packages.md#producer', $language);
}

is(output_of('python', <<'PYTHON'), 100, 'the tasks of one loop share an AsyncProducer');
import asyncio
from qlog_pg import AsyncProducer

async def main():
    async with AsyncProducer() as producer:
        ids = await asyncio.gather(*(producer.push("events", {"id": n}) for n in range(100)))
        print(len(set(ids)))

asyncio.run(main())
PYTHON

producers_ok($node, 'postgres', 'public', sub { $node->kill9_everything; $node->start });

# Each program pushes after each of its statements, which another connection runs. It prints the SQLSTATE of each push.
my %after_each = (js => <<'NODE', python => <<'PYTHON');
import { createRequire } from 'node:module';
import { Producer } from 'qlog-pg';
const admin = new (createRequire(import.meta.url)('pg').Client)();
const producer = new Producer({}, { lockTimeout: '200 ms' });
await admin.connect();
for (const statement of STATEMENTS) {
  await admin.query(statement);
  console.log(await producer.push('q', 1).then(() => 'ok', (error) => error.code));
}
await Promise.all([admin.end(), producer.close()]);
NODE
import psycopg, qlog_pg
with psycopg.connect(autocommit=True) as admin, qlog_pg.Producer(lock_timeout="200 ms") as producer:
    for statement in STATEMENTS:
        admin.execute(statement)
        try:
            print(producer.push("q", 1) and "ok")
        except psycopg.Error as error:
            print(error.sqlstate)
PYTHON

sub states_after
{
	my ($language, @statements) = @_;
	my $list = join ', ', map {qq{"$_"}} @statements;

	return output_of($language, $after_each{$language} =~ s/STATEMENTS/[$list]/r) =~ tr/\n/ /r;
}

foreach my $language (sort keys %after_each)
{
	my $drop = q{select queue_drop('q'); drop extension qlog};

	$node->sql("create database $language");
	local $ENV{PGDATABASE} = $language;
	is( states_after(
			$language, 'select', 'create extension qlog', "$drop; create extension qlog",
			"$drop; create schema other; create extension qlog schema other", 'select'),
		'42883 ok ok 42704 ok',
		"$language: a producer finds an extension that is new, or in another schema");
}

SKIP:
{
	skip 'this PostgreSQL has no PL/Proxy', 1 unless $node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
	$node->sql('create database router');
	$node->safe_psql('router', qq{
		create extension qlog_router cascade;
		create server qlog foreign data wrapper plproxy options (modular_mapping '1', p0 '${\ $node->connstr} dbname=postgres');
		create user mapping for public server qlog;
		select qlog_router.spread('{0}')});
	producers_ok($node, 'router', 'public');

	my $holder = QlogWire->to($node);
	$holder->query("begin; select queue_create('q')");
	local $ENV{PGDATABASE} = 'router';
	is(states_after($_, 'select'), '08007', "$_: a wait for a lock on a node of the router has an end") foreach sort keys %after_each;
}
$node->stop;

done_testing();
