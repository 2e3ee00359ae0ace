# Handlers run in every database, and keep no statement on a database or on the extension from succeeding.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogHandlerPools qw(prepare handle processes settle handler);
use QlogNode;
use Test::More;

# PostgreSQL refuses an owner's DROP DATABASE WITH (FORCE) while autovacuum is in the database.
my $node = QlogNode->started('main', conf => [ 'allow_in_place_tablespaces = on', 'autovacuum = off' ]);
my $push = q{select queue_push('q', '{"gate": "gate"}')};

# Waits until a handler of the database is within its function, and returns its pid.
sub busy_pid
{
	my ($database) = @_;
	my $sql = "select pid from pg_stat_activity where backend_type = 'qlog handler' and datname = '$database' and wait_event = 'PgSleep'";
	my $pid;

	$node->wait_until(sub { $pid = $node->sql($sql) }, "a busy handler in $database");
	return $pid;
}

$node->sql(q{create role gate; create role keeper login createdb; create role stranger createdb});
$node->sql(q{create tablespace other location ''});
$node->sql('grant create on tablespace other to keeper');
$node->sql('create database shop owner keeper');
$node->safe_psql('shop', 'create extension qlog');
prepare($node, 'shop');
$node->safe_psql('shop', handle('q') . $push);

my $pid = busy_pid('shop');
foreach my $statement ('drop database shop', 'drop database shop with (force)', 'alter database shop rename to store',
	'alter database shop set tablespace other', 'create database copy template shop')
{
	is($node->sqlstate("set role stranger; $statement"), '42501', "a stranger may not $statement");
}
is($node->sqlstate('begin; drop database shop'), '25001', 'nobody may drop it in a transaction block');
is(busy_pid('shop'), $pid, 'none of them has disturbed the job');

foreach my $statement ('alter database shop rename to store', 'alter database store set tablespace other', 'create database copy template store')
{
	is($node->sqlstate("set role keeper; $statement"), undef, "with a busy handler of a superuser, the owner may $statement");
	isnt(busy_pid('store'), $pid, 'and the job begins again');
	$pid = busy_pid('store');
}
$node->sql('drop role gate');
$node->wait_until(sub { $node->safe_psql('store', 'select count(*) from done') });
is($node->safe_psql('store', 'select count(*), max(attempt) from done'), '1|1', 'it has lost no attempt');
like($node->safe_psql('copy', handler('q', 'state, held')), qr/^held\|it is a copy/, 'the handler of the copy is held');

# What the owner of a database sets does not mislead the process that loads the handlers.
$node->sql(q{alter database store set role = keeper; alter database store set search_path = nowhere, public;
	alter database store connection limit 1; alter database store allow_connections false});
$node->restart;
$node->wait_until(sub { $node->log_contains('database "store" is not currently accepting connections') });
$node->sql('alter database store allow_connections true');
$node->safe_psql('store', q{set role none; select queue_push('q', '2')});
ok($node->wait_until(sub { $node->safe_psql('store', q{set role none; select count(*) from done}) == 2 }), 'handlers start once a database allows connections');
$node->sql('alter database store reset all');

foreach my $case ([ store => '' ], [ copy => 'with (force)' ])
{
	my ($database, $how) = @$case;

	$node->sql('create role gate');
	$node->safe_psql($database, "select qlog_finish_move(); $push");
	busy_pid($database);
	is($node->sqlstate("set role keeper; drop database $database $how"), undef, "the owner may drop database $database $how");
	$node->sql('drop role gate');
}

# The extension in another schema, next to databases that cannot have handlers.
$node->sql(q{create database latin encoding 'LATIN1' locale 'C' template template0});
$node->sql('create database old');
$node->safe_psql('old', q{create extension qlog version '1.4'; select queue_push('q', '1')});
$node->sql(q{drop extension qlog; create schema "Odd one"; create extension qlog schema "Odd one";
	alter database postgres set search_path = public, "Odd one"});
prepare($node);
$node->restart;
my $mark = -s $node->logfile;
$node->sql(handle('q') . handle('r') . q{select queue_push('q', '1')});
ok($node->poll_sql('select count(*) from done', 1), 'a handler runs with the extension in another schema');
is($node->sql(processes() . q{ and datname <> 'postgres'}), 0, 'other databases get no process');
$node->safe_psql('old', 'alter extension qlog update');
prepare($node, 'old');
$node->safe_psql('old', q{select handler_set('q', 'note')});
ok($node->wait_until(sub { $node->safe_psql('old', 'select count(*) from done') }), 'a handler runs after an update of the extension');

# An idle process holds no lock, and a busy one only makes these statements wait for its job.
$node->sql(q{select queue_push('r', '1')});
$node->poll_sql('select count(*) from done', 2);
is($node->sqlstate(q{select queue_drop('r')}), undef, 'a queue with an idle process can be dropped');
$node->sql("create role gate; $push");
busy_pid('postgres');
my $dropper = $node->background_psql('postgres');
$dropper->query_until(qr/begun/, "\\echo begun\ndrop extension qlog cascade;\n");
$node->poll_sql(q{select exists (select from pg_stat_activity where query ~ '^drop extension' and (wait_event_type = 'Lock' or state = 'idle'))});
$node->sql('drop role gate');
ok($node->poll_sql(q{select count(*) from pg_extension where extname = 'qlog'}, 0), 'the extension can be dropped while a handler is busy');
$dropper->quit;
ok(settle($node), 'all processes leave');
ok(!$node->log_contains('deadlock|database \d+ does not exist', $mark), 'without a deadlock');

# pg_upgrade starts its servers with -b.
$node->safe_psql('old', "create role gate; $push");
busy_pid('old');
$node->stop;
command_ok([ 'pg_ctl', '-w', '-D', $node->data_dir, '-l', $node->logfile, '-o', '-b', 'start' ], 'the server starts as under pg_upgrade');
is($node->sql(q{select count(*) from pg_stat_activity where backend_type ~ '^qlog'}), 0, 'and qlog has no process');
command_ok([ 'pg_ctl', '-w', '-D', $node->data_dir, 'stop' ], 'it stops');

done_testing();
