# handler_set() gets a default for its function. The library serves the declaration of 1.5, and the update keeps what rests on it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
my $options = 'select function, workers, batch from qlog_handlers';
my $may_call = q{select has_function_privilege('public', oid, 'execute') from pg_proc where proname = 'handler_set'};

$node->sql('create database old; create database restored');
$node->safe_psql('old', q{
	create extension qlog version '1.5';
	create table ticks ();
	create function tick() returns void language sql as 'insert into ticks default values';
	create view sets as select handler_set('q', 'tick', batch => 3)::text;
	revoke execute on function handler_set from public;
	table sets;
	select handler_set('q', null, workers => 2), queue_push('q', 'null')});
is($node->safe_psql('old', $options), 'public.tick()|2|3', 'with the objects of 1.5, a null function changes the options');
ok($node->poll_query_until('old', 'select count(*) = 1 from ticks'), 'and a function without an argument runs');

$node->safe_psql('old', q{alter extension qlog update; create view grows as select handler_set('q', workers => 4)::text; table grows});
is($node->safe_psql('old', $options), 'public.tick()|4|3', 'after the update, the function can be left out');
is($node->safe_psql('old', $may_call), 'f', 'a REVOKE has stayed');

my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';
system_or_bail('pg_dump', '-Fc', '-f', $dump, '-d', $node->connstr('old'));
system_or_bail('pg_restore', '--exit-on-error', '-d', $node->connstr('restored'), $dump);
is($node->safe_psql('restored', q{select handler_set('q', workers => 1); select workers, held ~ 'copy' from qlog_handlers}), "\n1|t",
	'a change of options does not start the handler of a copy');
$node->safe_psql('restored', 'table sets; table grows');
is($node->safe_psql('restored', $options), 'public.tick()|4|3', 'the views of both versions are restored, and work');
is($node->safe_psql('restored', $may_call), 'f', 'and so is the REVOKE');
$node->stop;

done_testing();
