# A group's pause and options reach each kind of copy, and so do attempts that only the group's own retry_limit allows.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogGroupSettings;
use QlogNode;
use QlogUpgrade;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, init => { allows_streaming => 'logical' },
	conf => [ 'fsync = off', 'max_connections = 30', 'max_worker_processes = 20', "wal_retrieve_retry_interval = '50ms'" ]);

sub session
{
	my ($database, $server) = @_;

	return QlogWire->to($server // $node, dbname => $database);
}

sub with_groups
{
	my ($database, $replication) = @_;

	$node->sql("create database $database");
	$node->safe_psql($database, 'create extension qlog');
	my $db = session($database);

	$db->value("select set_config('qlog.default_replication', '$replication', false)");
	define_groups($db);
	fail_often($db, $replication);
	return $db->close_and_wait(60);
}

subtest 'a switch of replication copies the queue' => sub {
	with_groups('switched', 'none');
	my $db = session('switched');

	$db->value("select queue_set('$_', 'replication', 'wal')") foreach qw(orders slow);
	is($db->value('select count(*) from qlog_queues where replicated'), 2, 'both queues are replicated');
	settings_ok($db, 'after the copy');
	retries_go_on_ok($db, 'after the copy');
};

with_groups('shop', 'wal');

subtest 'dumps' => sub {
	my $dump = $node->basedir . '/shop.dump';
	my $restored = sub {
		my ($database, @passes) = @_;

		$node->sql("create database $database");
		command_ok([ 'pg_restore', '--exit-on-error', @$_, '--dbname', $node->connstr($database), $dump ], "$database: pg_restore @$_") foreach @passes;
		return session($database);
	};

	system_or_bail('pg_dump', '--format=custom', '--file', $dump, $node->connstr('shop'));
	foreach my $case ([ whole => ['--single-transaction'] ], [ parallel => ['--jobs=3'] ], [ data_only => ['--schema-only'], ['--data-only'] ])
	{
		my $db = $restored->(@$case);

		settings_ok($db, $case->[0]);
		retries_go_on_ok($db, $case->[0]);
	}

	system_or_bail('pg_dump', '--format=custom', '--exclude-table-data=*.qlog_dumped_messages', '--file', $dump, $node->connstr('shop'));
	my $db = $restored->(bare => []);
	is(retries_of($db), undef, 'bare: there are no messages');
	settings_ok($db, 'bare');
};

subtest 'a dump after a seek, which changes the order of the groups' => sub {
	$node->sql("create database $_") foreach qw(sought sought_copy);
	$node->safe_psql(
		'sought', q{create extension qlog;
		select queue_subscribe('q', name) from queue_create('q'), unnest('{a, b}'::text[]) as name;
		select queue_seek('q', 'a', to_position => 0), queue_push('q', '1')});
	my ($script) = run_command([ 'pg_dump', $node->connstr('sought') ]);
	my (undef, undef, $said) = $node->psql('sought_copy', $script, extra_params => ['--single-transaction']);

	unlike($said, qr/WARNING|ERROR/, 'the restore does not warn');
	is($node->safe_psql('sought_copy', 'select count(*) from qlog_messages'), 3, 'each group has the message');
};

subtest 'a clone of a template' => sub {
	$node->sql('create database clone template shop');
	settings_ok(session('clone'), 'the clone');
	$node->safe_psql('clone', q{select queue_resume('orders', 'pop', 'billing')});
	is(shown_settings(session('shop')), $SETTINGS, 'a resume in the clone leaves the template paused');
};

subtest 'a logical subscriber' => sub {
	my $shop = session('shop');
	my $caught_up = sub {
		my $lsn = $node->lsn('insert');

		$shop->value(q{select pg_logical_emit_message(true, 'test', '')});
		return $node->poll_sql("select count(*) = 2 from pg_stat_replication where application_name like 'follower%' and replay_lsn >= '$lsn'");
	};

	$node->safe_psql('shop', 'create publication definitions for table qlog_dumped_queues');
	foreach my $database (qw(follower_first follower_later))
	{
		$node->sql("create database $database");
		$shop->value("select pg_create_logical_replication_slot('$database', 'pgoutput')");
		$node->safe_psql($database, "create extension qlog; create subscription $database connection '" . $node->connstr('shop') =~ s/'//gr
			  . "' publication definitions with (create_slot = false)");
		$node->poll_query_until($database, q{select bool_and(srsubstate = 'r') from pg_subscription_rel}) or die 'no first copy';
	}
	settings_ok(session('follower_first'), 'after the first copy');

	$shop->value(q{select queue_resume('orders', 'pop', 'billing'), queue_pause('orders', 'pop', 'search'), queue_reset('orders', 'concurrency_limit', 'mail'),
		queue_set('orders', 'retry_limit', '7', 'sms')});
	$caught_up->();
	is(shown_settings(session('follower_later')), shown_settings($shop), 'later changes on the publisher arrive');
	is(shown_settings(session('follower_first')), $SETTINGS, 'but not in a queue that the subscriber has used');

	$shop->value(q{select queue_pause('orders', 'pop', 'billing'), queue_resume('orders', 'pop', 'search'), queue_set('orders', 'concurrency_limit', '3', 'mail'),
		queue_reset('orders', 'retry_limit', 'sms')});
	$caught_up->();
	settings_ok(session('follower_later'), 'after further changes');
	$node->safe_psql($_, "drop subscription $_") foreach qw(follower_first follower_later);
};

# The settings of "shop" come with the base backup, and those of "streamed" through the WAL.
my $standby = QlogNode->new('standby');
$node->sql("drop database $_ with (force)") foreach qw(switched whole parallel data_only bare clone follower_first follower_later);
$node->backup('base');
$standby->init_from_backup($node, 'base', has_streaming => 1);
$standby->start;
with_groups('streamed', 'wal');
$node->safe_psql('streamed', q{select queue_set('slow', 'lease', '1 h')});
$node->wait_for_catchup($standby, 'replay', $node->lsn('insert'));
$node->stop;

subtest 'a failover' => sub {
	$standby->promote;
	foreach my $database (qw(shop streamed))
	{
		settings_ok(session($database, $standby), $database);
		retries_go_on_ok(session($database, $standby), $database);
	}
	$standby->stop;
};

subtest 'pg_upgrade' => sub {
	my $new = new_cluster('upgraded', 'fsync = off', 'wal_level = logical');

	is(upgrade($node, $new), '', 'it succeeds');
	$new->start;
	settings_ok(session('shop', $new), 'after the upgrade');
	retries_go_on_ok(session('shop', $new), 'after the upgrade');
	$new->stop;
};

done_testing();
