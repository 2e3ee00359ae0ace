# qlog_move copes with a timeout and with traffic, and notices before the downtime that the replication has stopped.
#
# Only in a release run: it waits for a subscription that cannot connect.
# Needs: python3 rsync

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogBlueGreen;
use QlogOperator;
use Test::More;

my ($blue, $green) = QlogBlueGreen::servers();
my $move = QlogBlueGreen->between($blue, $green);
my @check = qw(check --accept-schema-changes);
my @switch = qw(switch --accept-schema-changes);
my $passes = qr/^Nothing stands in the way/m;

sub migrate
{
	my ($sql) = @_;

	$_->sql($sql) foreach $green, $blue;
	return;
}

$blue->sql(<<'END');
	create extension qlog; create extension qlog_jobs; create role app;
	create role mover superuser login; alter role mover set statement_timeout = '5ms';
	create table accounts (id serial primary key, balance int default 0); insert into accounts select from generate_series(1, 100000);
	create table events (details json); create table audit (details json); alter table audit replica identity full;
	create table parts (id int primary key, parent int references parts) partition by hash (id);
	create table part partition of parts for values with (modulus 1, remainder 0);
	create table done (id serial primary key); create function work() returns void language sql as 'insert into done default values';
	select queue_create('work'), handler_set('work', 'work');
	create unlogged table cache as select 1 as n; create materialized view share as select 1 / count(*) from cache;
END

subtest 'tables with json and without a key' => sub {
	$move->fails([ 'check', '--blue=' . $blue->connstr . ' user=mover' ], qr/public.events .* a primary key\. /, 'the advice is a key');
	$blue->sql('alter table events replica identity full');
	$move->succeeds(['prepare'], qr/UPDATE or DELETE of public.events/, 'the copy ends in spite of the timeout, with a warning');
	$blue->sql(q{insert into events values ('1'); insert into audit values ('1')});
	$move->succeeds(['check'], $passes, 'inserts do no harm, nor does a view that needs an unlogged table');
	$blue->sql(q{update events set details = '2'});
	$move->fails(['check'], qr/keeps failing.*cannot apply an UPDATE or DELETE of public.events/s, 'an update is noticed');
	migrate('alter table events add id serial primary key');
	$move->is_killed(['prepare'], 3, 'REFRESH PUBLICATION');
	$move->fails(\@check, qr/green is not prepared/, 'an interrupted new copy is noticed');
	$move->succeeds(['prepare'], qr/^Green follows/m, 'it ends');
	is($green->sql('table events; table audit'), "2|1\n1", 'green has each row once');
};

subtest 'other reasons for a standstill' => sub {
	$green->sql('alter subscription qlog_move disable');
	$move->fails(\@check, qr/disabled in these databases: postgres/, 'a disabled subscription');
	$blue->await('select not active from pg_replication_slots');

	my $address = $green->sql('select quote_literal(subconninfo) from pg_subscription');

	$green->sql(q{alter subscription qlog_move connection '} . $blue->connstr . q{ dbname=missing'; alter subscription qlog_move enable});
	$move->fails(\@check, qr/the replication (has stopped|keeps failing)/, 'one that cannot connect');
	$green->sql("alter subscription qlog_move connection $address");
	$blue->sql('alter table parts add note text; insert into parts values (1)');
	$move->fails(\@check, qr/lacks column "note".*keeps failing/s, 'a column that green lacks');
	$green->sql('alter table parts add note text');

	migrate('alter table part owner to app, enable row level security, force row level security');
	$blue->sql('insert into parts values (2)');
	if ($green->sql('show server_version_num') >= 160000)
	{
		$move->fails(\@check, qr/Row security keeps the replication out of public.part /, 'row security that a migration has forced');
		$move->succeeds(['prepare'], qr/^Green follows/m, 'prepare lifts it');
	}
	$move->succeeds(\@check, $passes, 'the replication goes on');
};

subtest 'migrations under traffic' => sub {
	my $script = PostgreSQL::Test::Utils::tempdir . '/traffic.sql';

	append_to_file($script, <<'END');
		\set id random(1, 20)
		set synchronous_commit = off;
		update accounts set balance = 1 - balance where id = :id;
		insert into accounts default values;
		delete from accounts where id = currval('accounts_id_seq') - 50;
END
	my $traffic = IPC::Run::start([ qw(pgbench -n -T 3600 --rate 200 --random-seed 1 -f), $script, $blue->connstr('postgres') ], '>', \my $output, '2>&1');

	$blue->await('select max(id) > 100000 from accounts');
	migrate(q{alter table accounts alter balance type bigint, add plan text default 'free'});
	$move->succeeds(\@check, qr/comparing .* public.accounts.*$passes/s, "a harmless one passes, round $_") foreach 1 .. 3;
	$green->sql(q{update accounts set plan = 'paid' where id = 50000});
	$move->fails(\@check, qr/go on:\n  Column "plan" of public.accounts .*\nqlog_move: hint/, 'a single other value is found');
	$move->succeeds(['prepare'], qr/accounts in postgres is copied again/, 'the table is copied again');
	$move->succeeds(\@check, $passes, 'and is equal');

	my $last = $blue->sql('select max(id) from accounts');

	$blue->await("select max(id) > $last from accounts");
	$traffic->kill_kill;
};

subtest 'migrations after the last check' => sub {
	migrate('alter table events add token uuid');
	$move->succeeds(\@check, $passes, 'an empty column is equal');
	$blue->sql('update events set token = gen_random_uuid()');
	$green->await('select token is not null from events');
	$green->sql('update events set token = gen_random_uuid()');
	$move->fails(\@switch, qr/Column "token" of public.events/, 'the switch sees that each server has filled it');
	$move->succeeds(['prepare'], qr/^Green follows/m, 'the table is copied again');
	$move->succeeds(\@check, $passes, 'and is equal');
	unlike($move->is_killed(\@switch, 4, 'blue_ctl start'), qr/comparing/, 'the switch does not repeat the comparison');
	$blue->sql('alter table done add note text');
	$move->fails(\@switch, qr/lacks column "note" of public.done/, 'a resumed switch looks again');
	$green->sql('alter table done add note text');
};

subtest 'a standby of the closed green' => sub {
	my $contents = q{select count(*), sum(hashtext(accounts::text)) from accounts; table events; table share; select relname from pg_class where relforcerowsecurity};
	my $on_blue = $blue->sql($contents);
	my ($needed) = $move->succeeds([ @switch, '--keep-closed' ], qr/is closed/, 'green stays closed') =~ /such a backup:\n((?:  .*\n)+)/;
	my $standby = QlogOperator->named('standby', QlogBlueGreen::newer());

	is($green->sql($contents), $on_blue, "green has blue's rows");
	QlogOperator::run($green->installed_command('pg_basebackup'), '--dbname', $green->connstr, qw(--checkpoint=fast --no-sync --pgdata), $standby->data_dir);
	$standby->set('port = ' . $standby->port)->follow($green);
	$move->succeeds(['switch'], qr/\Q$needed\E.*^Green is open/ms, 'the opening repeats what a copy needs');
	is($standby->catch_up($green)->sql('show qlog.max_handler_workers'), 0, 'the standby would run no job');
	$standby->sql($needed);
	$green->stop;
	$standby->promote;
	$standby->sql(q{select queue_push('work', '1')});
	ok($standby->poll_query_until('postgres', 'select count(*) = 1 from done'), 'with those statements, it runs one after a failover');
};

done_testing();
