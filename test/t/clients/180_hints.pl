# The mistakes of newcomers. Where a hint offers a statement or a number, the test follows it and sees the mistake mended.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0,
	conf => [ "shared_preload_libraries = 'pg_stat_statements, auto_explain'", "qlog.state_memory = '24MB'" ]);

# Returns the errors and notices of the statements.
sub told { return ($node->psql('postgres', $_[0]))[2] }

# Returns the statement that the hint of a failing statement offers.
sub offered { return told($_[0]) =~ /HINT:.* run: (.*;)/ ? $1 : die "no statement is offered for: $_[0]" }

sub restart_with
{
	$node->append_conf('postgresql.auto.conf', $_) foreach @_;
	$node->restart;
	return;
}

# CREATE EXTENSION before the setting, and before the restart.
$node->sql(offered('create extension qlog'));
$node->reload;
like(told('create extension qlog'), qr/A reload.* is not enough.*restart the server/s, 'preload: a reload does not help');
$node->restart;
is($node->sql('show shared_preload_libraries'), 'qlog, pg_stat_statements, auto_explain', 'preload: the hint keeps the other libraries');
$node->sql(q{create schema "Q s"; create extension qlog schema "Q s"; grant usage on schema "Q s" to public});

# Privileges, with names that need quotes. The hints are run without the extension in search_path.
my $as = q{set role "O'Neil"; select "Q s".};
$node->sql(q{create role "O'Neil"; create role "o'neil"; select "Q s".queue_create('it''s')});
foreach my $case (
	[ 'lacks the push privilege', q{queue_push('it''s', '1')} ],
	[ 'lacks the pop privilege', q{queue_pop('it''s')} ],
	[ 'lacks the manage privilege', q{queue_pause('it''s', 'both')} ],
	[ 'must be owner', q{queue_drop('it''s')} ],
	[ 'needs the CREATE privilege', q{queue_create('q')} ])
{
	my ($words, $call) = @$case;

	like(told("$as$call"), qr/$words/, "$call: $words");
	$node->sql(offered("$as$call"));
	is(told("$as$call"), '', "$call works after the hint");
}
$node->sql(q{alter extension qlog set schema public; select queue_grant('q', 'public', 'push')});
is(told(q{set role "o'neil"; select queue_push('q', '1')}), '', "'public' means all roles");
$node->sql(q{select queue_revoke('q', 'PUBLIC', 'push')});
is($node->sqlstate(q{set role "o'neil"; select queue_push('q', '1')}), '42501', "and so does 'PUBLIC'");

foreach my $case (
	[ q{begin; call queue_wait('q')}, qr/autocommit/ ],
	[ q{select queue_push('q', 'hello')}, qr/to_json/ ],
	[ q{select queue_set('q', 'lease', '30000')}, qr/"30000 s" or "30000 ms"/ ],
	[ q{begin; select queue_create('r', '{"lease": "30"}')}, qr/"30 s" or "30 ms"/ ],
	[ q{select queue_create('r', '{"lease": 30}')}, qr/with a unit/ ],
	[ q{begin; select queue_transaction('[{"op": "push", "queue": "q", "payload": 1, "delay": "5"}]')}, qr/"5 s"/ ],
	# These two only warn. The wait comes first, so that a message is ready and ends it.
	[ q{call queue_wait('q', 30)}, qr/"30 s"/ ],
	[ q{select queue_pop('q', lease => '30000')}, qr/"30000 ms"/ ])
{
	like(told($case->[0]), qr/HINT: .*$case->[1]/, "a hint for: $case->[0]");
}
is(told(q{select queue_set('q', 'delay', '0')}), '', 'zero needs no unit');

# Too few workers, and too little memory for the state that exists.
$node->sql(q{select count(queue_push('big', '1', delay => '1 day')) from generate_series(1, 60000)});
restart_with('max_worker_processes = 0');
my ($workers) = told(q{set qlog.recovery_wait = '10 ms'; table qlog_queues}) =~ /HINT:  Raise "max_worker_processes" to (\d+).*order of "shared_preload_libraries"/;
restart_with("max_worker_processes = $workers", "qlog.state_memory = '4MB'");
my ($size) = told('table qlog_queues') =~ /it is 4096 kB, .* last ran with (\d+ kB).*HINT:  Set "qlog.state_memory" back/s;
is($size, '24576 kB', 'a start with too little memory names a size');
restart_with("qlog.state_memory = '$size'");
is($node->sql(q{select delayed from qlog_stat_queues where queue = 'big'}), 60000, 'both numbers are enough');

# DROP EXTENSION. Of five messages one is finished; the others are dead, leased, ready and delayed.
$node->sql(q{select queue_drop('big'), queue_create('empty');
	select queue_push_batch('q', array['2', '3', '4']); select queue_push('q', '5', delay => '1 day');
	select queue_ack(lease_id) from queue_pop('q');
	select queue_reject(lease_id) from queue_pop('q');
	select queue_pop('q', lease => '1 h')});
like(told('begin; drop extension qlog; rollback'), qr/NOTICE:  dropping 2 queues with 4 unfinished messages/, 'DROP EXTENSION says how many');
$node->sql('create extension if not exists qlog; create extension pg_stat_statements; create database other');
$node->safe_psql('other', q{create extension qlog; select queue_push('q', '1')});
is($node->sql('select count(*) from qlog_queues'), 2, 'other CREATE EXTENSION commands leave the queues alone');

restart_with("shared_preload_libraries = ''");
is($node->sqlstate(q{select queue_drop('q')}), '55000', 'queue_drop does not pretend to work without the library');
$node->sql('drop extension qlog');
restart_with("shared_preload_libraries = 'qlog'");
like(told('create extension qlog'), qr/dropping 2 queues with 4 unfinished.*not loaded/s, 'CREATE EXTENSION finishes that drop');
is($node->sql('select count(*) from qlog_queues'), 0, 'queues dropped without the library stay dropped');
$node->kill9_everything;
$node->start;
is($node->sql('select count(*) from qlog_queues'), 0, 'also after a crash');
is($node->safe_psql('other', q{select count(*) from queue_peek('q')}), 1, 'another database keeps its queues');
$node->stop;

done_testing();
