# An operator's slips with qlog_move lose nothing. The first move is given up at the last moment, and the second is a rehearsal.
#
# Both servers keep their checkpoint outside PGDATA, and the database has a name that needs quotes.
#
# Needs: python3 rsync

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogBlueGreen;
use QlogOperator;
use QlogPage;
use Test::More;

my $shop = q{Ann's "shop"};
my $sites = PostgreSQL::Test::Utils::tempdir;

sub server { return QlogOperator->initdb($_[0])->set(@QlogBlueGreen::settings, "qlog.checkpoint_directory = '$sites/$_[0]'")->start; }
sub shop { return $_[0]->safe_psql($shop, $_[1]); }
sub order_as_app { return ($_[0]->psql($shop, 'select place()', extra_params => [qw(-U app)]))[2]; }

my ($blue, $green) = map { server($_) } qw(blue green);

$blue->sql(q{create role app login; create database "Ann's ""shop""" owner app connection limit 7; alter database postgres set work_mem = '9MB';
	revoke temporary on database "Ann's ""shop""" from public; alter system set qlog.max_handler_workers = 3});
shop($blue, q{create extension qlog; set role app;
	create table orders (id serial);
	create function place() returns uuid language sql as
		$$ with placed as (insert into orders default values returning id) select queue_push('billing', to_jsonb(id)) from placed $$;
	create unlogged table visits (id serial, day date); insert into visits (day) values ('2020-01-02');
	create materialized view order_count as select count(*) from orders;
	select place(), lo_from_bytea(4711, 'scan')});

# An older copy of the directory, as a rehearsal leaves one.
$blue->stop;
system_or_bail('cp', '-a', $blue->qlog_dir, "$sites/older");
$blue->start;

my $move = QlogBlueGreen->between($blue, $green);

subtest 'before anything is changed' => sub {
	my $help = QlogBlueGreen->between($blue, $green)->succeeds(['--help'], qr/^Usage:/m, 'there is a help');
	my @documented = map { $_->{code} =~ /(--[a-z-]+|(?<=qlog_move )\w+)/g } page_blocks('doc/operations/upgrade.md#move-by-logical-replication', 'sh');

	is_deeply([ grep { $help !~ /^ +$_[= ]/m } @documented ], [], "it has the page's commands and options");
	QlogBlueGreen->between($green, $blue)->fails(['prepare'], qr/Green must be a new cluster, but it has the database "\Q$shop\E"/, 'swapped servers are refused');
	$move->fails(['switch'], qr/green is not prepared/, 'a switch needs a prepared green');
	$move->fails([qw(check --blue-ssh=other-host)], qr/postmaster.pid cannot be found on other-host/, "a host that is not blue's is refused");
	$move->fails([qw(prepare --blue-ssh=)], qr/Give table public.orders .* a primary key/, 'a table whose updates would fail is refused');
	$move->fails(['rehearse'], qr/a rehearsal would stop it/, 'a rehearsal refuses a blue that runs jobs');
	shop($blue, 'alter table orders add primary key (id)');
	$move->succeeds([ 'prepare', '--blue=postgresql://?port=' . $blue->port . '&host=' . $blue->host ], qr/^Green follows/m, 'a URI is a connection too');
};

subtest 'changes during the move are found before the downtime' => sub {
	my $late = 'create table late (id int primary key)';

	shop($blue, "$late; begin; insert into late values (1); prepare transaction 'open'");
	$blue->sql('create database newer');
	$move->fails(['switch'], qr/Database "newer" was created.*Table public.late .* is not replicated.*prepared transaction "open"/s, 'they are listed');
	is(order_as_app($blue), '', 'blue still serves the application');

	shop($blue, q{commit prepared 'open'; drop database newer});
	$move->fails(['prepare'], qr/green has no table public.late/, 'the table must be created on green');
	shop($green, "$late; alter table late add constraint refuses check (false)");
	$move->fails(['prepare'], qr/the replication keeps failing/, 'a copy that cannot succeed ends the program');
	shop($green, 'alter table late drop constraint refuses');
	$move->succeeds(['prepare'], qr/^Green follows/m, 'the table is added');
	$move->fails(['switch'], qr/definitions have changed.*\+CREATE TABLE public.late/s, 'the changed schema needs a flag');
};

subtest 'a forgotten process reaches green' => sub {
	my $push = sprintf q{psql -Xq -h %s -p %d -d "$SHOP" -c "select public.queue_push('billing', '0')"}, $green->host, $green->port;
	local $ENV{SHOP} = $shop;

	$move->is_killed([qw(switch --accept-schema-changes)], 6, 'green_ctl stop');
	like(order_as_app($green->start), qr/too many connections/, 'green refuses the application while blue is stopped');
	$move->fails(['switch'], qr/green has messages.*queue "billing" in database "\Q$shop\E": 1 unfinished/s,
		"a superuser's push between the last look and green's stop is listed", after => 'qlog_upgrade_check', fault => $push);
	is(shop($green, 'select payload from qlog_messages'), 0, 'the message is still there');
};

subtest "another directory stands in the place of blue's" => sub {
	rename $blue->qlog_dir, "$sites/right" or die $!;
	rename "$sites/older", $blue->qlog_dir or die $!;
	$move->fails([qw(switch --discard-green-messages)], qr/is not the directory that blue had when it stopped/, 'it is refused');
	rename $blue->qlog_dir, "$sites/older" or die $!;
	rename "$sites/right", $blue->qlog_dir or die $!;

	append_to_file("$sites/green/notes", 'of the operator');
	$move->succeeds([qw(switch --keep-closed)], qr/queue "billing".*: 2 unfinished/, 'the right one is taken');
	ok(-e "$sites/green/notes", "other files beside green's checkpoint stay");
	is(shop($green, q{select payload from qlog_messages; table late; table order_count; table visits; select nextval('visits_id_seq'), encode(lo_get(4711), 'escape')}),
		"1\n2\n1\n2\n1|2020-01-02\n2|scan", 'green has the messages, the late table, and what logical replication leaves out');
	is($green->sql('show work_mem'), '9MB', 'the database postgres has its settings');
	is(shop($green, q{select has_database_privilege('public', current_database(), 'temporary')}), 'f', 'a database has its privileges');
};

subtest 'blue is started by mistake' => sub {
	$blue->start;
	$move->fails(['switch'], qr/blue has run since qlog_move stopped it/, 'green does not open');
	is(($move->run(['back'], after => 'CONNECTION LIMIT', fault => 'kill -9 $MOVE_PID'))[0], 9, 'the way back is killed');
	$move->fails(['switch'], qr/the way back is unfinished/, 'only the way back goes on');
	$move->succeeds(['back'], qr/^The move is given up/m, 'it ends');
	is(order_as_app($blue), '', 'blue serves the application');
	is(shop($blue, 'select datconnlimit from pg_database order by oid; show qlog.max_handler_workers'), "-1\n-1\n-1\n7\n3", 'with its own limits');
	is(shop($blue, 'select slot_name from pg_replication_slots union all select pubname from pg_publication'), '', 'no slot or publication is left');
};

subtest 'a rehearsal' => sub {
	my $stage = server('stage');
	my $rehearsal = QlogBlueGreen->between($blue, $stage);

	$blue->stop->set('qlog.max_handler_workers = 0')->start;
	shop($blue, q{set role app; create function bill(p jsonb) returns void language sql as 'select'; select handler_set('billing', 'bill')});
	$blue->stop->start;
	$rehearsal->succeeds(['rehearse'], qr/queue "billing".*: 3 unfinished.*^The rehearsal has succeeded/ms, 'makes the whole move');
	$rehearsal->fails(['switch'], qr/belongs to a rehearsal/, 'never opens its green');
	is(shop($stage, 'show qlog.max_handler_workers; select count(*) from qlog_messages'), "0\n3", 'and runs no job');
};

done_testing();
