# qlog_move does not open a green that differs from blue. One refusal lists everything, and each way on that it names works.
#
# Needs: python3 rsync

use strict;
use warnings;

use QlogBlueGreen;
use QlogOperator;
use Test::More;

my ($blue, $green) = QlogBlueGreen::servers();
my $move = QlogBlueGreen->between($blue, $green);

# The two checks of "users" are printed differently after a restore. The key of "orders" includes a type that has no order.
$blue->sql(<<'END');
	create extension qlog; create role app; grant create on schema public to app; set role app;
	create domain amount as int;
	create table users (id int primary key, mail text, kind varchar(9) check (kind in ('a', 'b')), age int constraint adult check (age > 17),
		code int check (code between 0 and 1e9 and code::numeric <> all (array[-1, -2]::numeric[])));
	insert into users select n, n, 'a', 30, n from generate_series(1, 100) n;
	create table orders (id int, buyer int references users on delete cascade, json amount, place point, primary key (id) include (place));
	insert into orders values (1, 1, 5);
	create table visits (page text); alter table visits replica identity full; insert into visits values ('a'), ('a');
	create table secrets (id int primary key); insert into secrets values (1);
	alter table secrets enable row level security, force row level security;

	create function order_count() returns bigint language plpgsql as 'begin return count(*) from orders; end' set search_path = public;
	create materialized view totals as select order_count();
	create materialized view twice as select 2 * order_count as n from totals;
	alter function order_count reset search_path;
END
$move->succeeds(['prepare'], qr/warning: Green cannot refresh public.totals/, 'prepare warns of a view that would fail');

$_->sql(<<'END') foreach $blue, $green;
	alter table users add token uuid default gen_random_uuid(), add active boolean default true, alter code type int using random() * 1e9;
	alter table visits add seen timestamptz default now();
	alter table orders add day timestamptz default '2020-01-02 03:04+00', alter id type bigint, add check (json > 0);
END
$green->sql(q{alter database postgres set timezone = 'Asia/Tokyo'; alter table orders rename constraint orders_json_check to positive});

my $overlooked = <<'END';
	alter table users add plan text default 'free', add unique (mail), alter age set not null, drop constraint adult, add constraint adult check (age > 20);
	create unique index lower_mail on users (lower(mail)) where kind in ('a', 'b');
	alter domain amount add check (value < 100);
	create unlogged table cache (key text);
END
$blue->sql($overlooked . join '', map {"create index plain_$_ on visits (page);"} 1 .. 50);

my $refusal = $move->fails([qw(switch --accept-schema-changes)], qr/\A(?!.*^step)/ms, 'the switch is refused before its first step');

is_deeply([ sort $refusal =~ /^  Green lacks (.*) in database/mg ],
	[ 'NOT NULL on column "age" of public.users', 'column "plan" of public.users', 'constraint adult of public.users', 'constraint amount_check of public.amount',
		'constraint users_mail_key of public.users', 'public.cache', 'unique index public.lower_mail of public.users' ], 'it lists what green lacks');
is_deeply([ $refusal =~ /^  Column "(\w+)" .* has other values/mg ], [qw(code token seen)], 'and the columns that differ');
like($refusal, qr/^  Green cannot refresh public.totals .*"orders" does not exist/m, 'and the view');
is(scalar(() = $refusal =~ /\+CREATE INDEX plain_/g), 50, 'the warning has all other changes');

$green->sql("$overlooked alter function order_count set search_path = public");
$move->succeeds(['prepare'], qr/public.users in postgres is copied again/, 'prepare copies the tables again');
$blue->sql('insert into orders values (2, 2, 7); update secrets set id = 2; alter table secrets add note text');
$green->sql('alter table secrets add note text');

my $contents = 'set timezone = UTC; table users order by id; table orders order by id; table visits; table secrets';
my $on_blue = $blue->sql($contents);

$move->succeeds([qw(switch --accept-schema-changes)], qr/\A(?!.*trying the).*^Green is open/ms, 'green opens, without a further trial of the views');
is($green->sql($contents), $on_blue, "it has blue's values");
is($green->sql('table totals; table twice'), "2\n4", 'the views have the row that came after their trial');
is($green->sql('set role app; select count(*) from secrets'), 0, "row security applies to the table's owner");

done_testing();
