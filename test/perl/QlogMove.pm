# What the tests of upgrades, backups and migrations share: queues in every state, a load, and the checks afterwards.

package QlogMove;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

our @EXPORT = qw(fill_shop shop_contents check_shop_works next_timeline install_as_readme check_migration check_backup_tool);

# Makes the database "shop" with ready, leased, delayed and dead messages, a group and privileges. Returns the lease.
sub fill_shop
{
	my ($node) = @_;

	$node->sql('create role alice; create role "Bob B"; create database shop');
	$node->safe_psql('shop', q{create extension qlog;
		select queue_create('orders', '{"lease": "1 h"}'), queue_subscribe('orders', 'audit');
		select queue_owner('orders', 'alice'), queue_grant('orders', 'Bob B', 'push'), queue_grant('orders', 'public', 'pop');
		select pg_current_xact_id(), count(queue_push('orders', to_json(i), 'p' || i % 3, 'id ' || i, '{"h": 1}')) from generate_series(1, 1000) i;
		select queue_push('orders', '\x00ff'::bytea), queue_push('orders', '"later"', delay => '1 d');
		select count(*) from queue_pop('orders', 10, partition => 'p0', auto_ack => true);
		select queue_reject(lease_id) from queue_pop('orders', partition => 'p1')});
	return $node->safe_psql('shop', q{select lease_id from queue_pop('orders', partition => 'p2')});
}

# The definitions, and a digest of all messages as each group sees them.
sub shop_contents
{
	my ($node) = @_;

	return $node->safe_psql('shop', q{set client_min_messages = warning; select * from queue_definitions();
		select g, dead, count(*), md5(string_agg(m::text, '' order by ordinal))
		from unnest('{"", audit}'::text[]) g, unnest('{f, t}'::bool[]) dead, queue_export('orders', null, g, dead) m group by 1, 2 order by 1, 2});
}

# After an adoption: the lease and the dedup ids count, and new work survives a crash and the loss of the checkpoint.
sub check_shop_works
{
	my ($node, $lease) = @_;

	is($node->safe_psql('shop', "select queue_ack($lease)"), 1, 'the old lease can be acknowledged');
	my $before = shop_contents($node);
	$node->safe_psql('shop', q{select queue_push('orders', '0', 'p1', 'id 4')});
	is(shop_contents($node), $before, 'old dedup ids count');
	$node->safe_psql('shop', q{select qlog_checkpoint(true); select pg_current_xact_id(), queue_push('orders', '"new"')});
	$before = shop_contents($node);
	$node->kill9_everything;
	unlink $node->qlog_dir . '/store/data.mdb' or die $!;
	$node->start;
	is(shop_contents($node), $before, 'new work survives a crash that takes the checkpoint');
	is($node->safe_psql('shop', 'select count(*) from qlog_verify(deep => true)'), 0, 'the files are sound');
	return;
}

# Promotes the server to its next timeline.
sub next_timeline
{
	my ($node) = @_;

	$node->sql('select count(*) from qlog_queues');
	$node->stop;
	$node->set_standby_mode;
	$node->start;
	$node->promote;
	return;
}

# Starts two producers. Each transaction enters a number :n in the table "sent" and runs $send.
sub _start_producers
{
	my ($node, $send) = @_;
	my $script = PostgreSQL::Test::Utils::tempdir() . '/producer.sql';

	append_to_file($script, "begin;\ninsert into sent default values returning n \\gset\n$send;\ncommit;\n");
	my $load = IPC::Run::start([ qw(pgbench -n -c 2 -T 3600 --rate 50 -f), $script, $node->connstr('postgres') . ' application_name=producer' ],
		'<', \undef, '>', '/dev/null', '2>', '/dev/null');
	_await_producers($node);
	return $load;
}

sub _await_producers
{
	my ($node) = @_;

	return $node->poll_sql('select count(*) > 10 + ' . $node->sql('select count(*) from sent') . ' from sent');
}

sub _stop_producers
{
	my ($node, $load) = @_;

	$load->kill_kill;
	return $node->poll_sql(q{select count(*) = 0 from pg_stat_activity where application_name = 'producer'});
}

# The queue "target" has each number of the table "sent" once, and no other.
sub _check_numbers
{
	my ($node, $name) = @_;

	note $node->sql('select count(*) from sent'), ' numbers';
	return is($node->sql(q{select count(*), md5(array_agg(n order by n)::text) from (select (payload #>> '{}')::int from queue_export('target')) e (n)}),
		$node->sql('select count(*), md5(array_agg(n order by n)::text) from sent'), $name);
}

# Moves qlog into its own schema, and gives the database to the ordinary role "app". Only the test's own role has qlog on its search path.
# Returns SQL that turns a session into one of that role.
sub install_as_readme
{
	my ($node) = @_;

	$node->sql(q{create role app; alter database postgres owner to app; create extension qlog_own_schema cascade;
		alter role current_user in database postgres set search_path = public, qlog});
	return 'set role app; set search_path = "$user", public;';
}

# check_migration(NODE, send => SQL with :n, move => SQL, tick => SQL): moves a backlog into the queue "target" while producers go
# on, with a rollback and a crash on the way. `move` returns NULL if nothing is left; `tick` makes new messages movable.
sub check_migration
{
	my ($node, %sql) = @_;
	my $tick = sub { $node->sql($sql{tick}) if $sql{tick} };

	$node->sql(q{select queue_create('target'), queue_grant('target', 'public', 'push, pop, manage'); create table sent (n serial); insert into sent select from generate_series(1, 2500)});
	$node->sql($sql{send} =~ s/:n\b/n/r . ' from sent');
	my $load = _start_producers($node, $sql{send});
	$tick->();
	$node->sql("begin; $sql{move}; rollback");
	is($node->sql(q{select count(*) from queue_export('target')}), 0, 'a move that is rolled back moves nothing');
	cmp_ok($node->sql($sql{move}), '>=', 1000, 'a batch is moved');
	$node->kill9_everything;
	$load->kill_kill;
	$node->start;
	$load = _start_producers($node, $sql{send});
	foreach (1 .. 3)
	{
		$tick->();
		$node->sql($sql{move});
		_await_producers($node);
	}
	_stop_producers($node, $load);
	$tick->();
	1 while $node->sql($sql{move}) ne '';
	return _check_numbers($node, 'each message has arrived exactly once');
}

# check_backup_tool(NODE, backup => CODE, restore => CODE): takes two backups under load from a server that archives its WAL, and
# restores the second up to a restore point. `backup` gets 1 or 2. `restore` gets the name of the point, and fills the stopped
# server's data directory.
sub check_backup_tool
{
	my ($node, %tool) = @_;

	fill_shop($node);
	$node->sql(q{select queue_create('target'); create table sent (n serial)});
	my $load = _start_producers($node, q{select queue_push('target', to_json(:n), headers => to_json(repeat('x', 10000)))});
	$tool{backup}->(1);
	$node->safe_psql('shop', q{select queue_push('orders', '"between the backups"')});
	my $shop = shop_contents($node);
	$tool{backup}->(2);
	_await_producers($node);
	my $before = $node->sql('select count(*) from sent');
	$node->sql(q{select pg_create_restore_point('before_mistake')});
	_await_producers($node);
	_stop_producers($node, $load);
	my $after = $node->sql('select count(*) from sent');
	$node->safe_psql('shop', q{select queue_drop('orders')});
	my $wal = $node->sql('select pg_walfile_name(pg_switch_wal())');
	$node->poll_sql("select last_archived_wal >= '$wal' from pg_stat_archiver");
	$node->stop;

	$tool{restore}->('before_mistake');
	$node->start;
	$node->poll_sql('select not pg_is_in_recovery()');
	is($node->sql("select count(*) between $before and $after - 1 from sent"), 't', 'the tables are at the restore point');
	_check_numbers($node, 'messages and rows agree');
	is(shop_contents($node), $shop, 'the dropped queue is back as it was');
	is($node->sql('select count(*) from qlog_verify(deep => true)'), 0, 'the files are sound');
	$node->stop;
	command_ok([ 'pg_checksums', '--check', '-D', $node->data_dir ], 'pg_checksums agrees');
	is(($node->qlog_dump('--verify'))[0], 0, 'qlog_dump agrees');
	return;
}

1;
