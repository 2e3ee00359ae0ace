# A group's pause and options commit with their transaction, and survive seeks, kills and a rename. They end with their group.
# copies/group_settings_in_copies.pl follows them into copies.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogGroupSettings;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->new('main');
$node->init;
$node->append_conf('postgresql.conf', "fsync = off\n");
$node->reset_settings->start;
$node->sql('create extension qlog; create table changes (n int)');

my $db = QlogWire->to($node);
my $UNDO = q{select queue_resume('orders', 'pop', 'billing'), queue_reset('orders', 'concurrency_limit', 'mail'), queue_reset('orders', 'retry_limit', 'search'),
	queue_reset('orders', 'rate_limit', 'sms'), queue_reset('orders', 'rate_period', 'sms')};
my $REDO = q{select queue_pause('orders', 'pop', 'billing'), queue_set('orders', 'concurrency_limit', '3', 'mail'), queue_set('orders', 'retry_limit', '5', 'search'),
	queue_set('orders', 'rate_limit', '1', 'sms'), queue_set('orders', 'rate_period', '1 h', 'sms')};
my $SPOIL = qq{$UNDO, queue_pause('orders', 'pop', ''), queue_set('orders', 'retry_limit', '9', 'mail')};
my $NONE = join "\n", map {"$_|f|"} '', qw(billing mail search sms);

sub run_all
{
	my @statements = @_;

	foreach my $sql (@statements)
	{
		my $result = $db->query($sql);

		die "$sql: $result->{message}" if $result->{error};
	}
	return;
}

sub kill_server
{
	$node->kill9_everything;
	$node->start;
	$db = QlogWire->to($node);
	return;
}

define_groups($db);
settings_ok($db, 'made with the queue');

subtest 'transactions' => sub {
	run_all('begin', $SPOIL);
	is(shown_settings(QlogWire->to($node)), $SETTINGS, 'another session does not see an open change');
	run_all('rollback');
	settings_ok($db, 'after a rollback');

	run_all($UNDO);
	is(shown_settings($db), $NONE, 'a resume and resets remove all settings');
	run_all('begin', $REDO, 'savepoint s', $SPOIL, 'rollback to s', 'commit');
	settings_ok($db, 'after a rollback to a savepoint');

	run_all('begin', 'savepoint s', q{select queue_unsubscribe('orders', 'billing'), queue_subscribe('orders', 'billing')}, 'rollback to s', 'commit');
	settings_ok($db, 'after a drop that is rolled back');

	run_all(q{select queue_pause('orders'::text, 'both'), queue_set('orders', 'retry_limit', '2')}, q{select queue_resume('orders'), queue_set('orders', 'retry_limit', '1')});
	settings_ok($db, 'after a pause, a resume and changes of the whole queue');
};

subtest 'seeks' => sub {
	my $seek = q{select queue_seek('orders', consumer_group, %s) from qlog_stat_consumer_groups where queue = 'orders'};

	run_all(sprintf $seek, 'to_end => true');
	settings_ok($db, 'after a seek');
	run_all(sprintf $seek, q{'', to_end => true});
	settings_ok($db, 'after a seek in one partition');
	run_all($UNDO, 'begin', $REDO, sprintf($seek, 'to_end => true'), 'commit');
	settings_ok($db, 'set before a seek in one transaction');
	run_all($UNDO, 'begin', sprintf($seek, 'to_end => true'), $REDO, 'commit');
	settings_ok($db, 'set after a seek in one transaction');
};

subtest 'kills' => sub {
	run_all($UNDO, 'select qlog_checkpoint()', $REDO);
	kill_server();
	settings_ok($db, 'killed before a checkpoint');

	fail_often($db, 'auto');
	run_all('select qlog_checkpoint()');
	kill_server();
	settings_ok($db, 'killed after a checkpoint');
	retries_go_on_ok($db, 'killed after a checkpoint');

	run_all($UNDO, 'select qlog_checkpoint()');
	kill_server();
	is(shown_settings($db), $NONE, 'settings that were removed do not come back');
	run_all($REDO);
};

# The checkpoint has the entry, but cannot know yet whether its transaction commits.
subtest 'a checkpoint between the entry and its decision' => sub {
	my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';
	my $transaction = sub { return "begin; insert into changes values (1); $_[0]; notify changed; commit" };

	# A NOTIFY waits for that of another transaction, after qlog has logged the entry and before the commit record.
	my $before_commit_record = sub {
		my ($change) = @_;
		my $blocker = $node->stop_at('commit-event-before-settle', q{begin; create temp table t (); select queue_push('other', '0'); notify changed; commit});
		my $changer = QlogWire->to($node);

		$changer->send_query($transaction->($change));
		$node->poll_sql(q{select count(*) = 1 from pg_locks where not granted and classid = 'pg_database'::regclass and pid = } . $changer->pid);
		run_all('select qlog_checkpoint()');
		return ($blocker, $changer);
	};

	run_all(q{select queue_create('other')});
	my ($stopped, $changer) = $before_commit_record->($SPOIL);
	kill_server();
	$stopped->finish;
	is($db->value('select count(*) from changes'), 0, 'a transaction is killed before its commit record');
	settings_ok($db, 'killed before the commit record');

	run_all($UNDO);
	$stopped = $node->stop_at('commit-event-before-settle', $transaction->($REDO));
	run_all('select qlog_checkpoint()');
	kill_server();
	$stopped->finish;
	is($db->value('select count(*) from changes'), 1, 'a transaction is killed after its commit record');
	settings_ok($db, 'killed after the commit record');

	run_all($UNDO);
	($stopped, $changer) = $before_commit_record->($REDO);
	append_to_file($go_on, '');
	$stopped->finish;
	is($changer->result->{tag}, 'COMMIT', 'a transaction commits after the checkpoint');
	kill_server();
	unlink $go_on;
	settings_ok($db, 'killed after that commit');
};

subtest 'names and definitions' => sub {
	run_all(q{select queue_rename('orders', 'sales')}, q{select queue_create('orders'), queue_subscribe('orders', 'billing')});
	settings_ok($db, 'after a rename', 'sales');
	is(shown_settings($db), "|f|\nbilling|f|", 'a new queue of the old name has none');
	run_all(q{select queue_drop('orders')}, q{select queue_rename('sales', 'orders')});

	my $script = $db->value(q{select string_agg(line, E'\n') from queue_definitions() line});
	$node->sql('create database scripted');
	$node->safe_psql('scripted', "create extension qlog; $script");
	settings_ok(QlogWire->to($node, dbname => 'scripted'), 'after the statements of queue_definitions');
};

subtest 'a transaction with more than 32 changes' => sub {
	my $each = q{from generate_series(1, 40) n, concat('g', n) name};
	my $right = qq{select count(*) $each join qlog_stat_consumer_groups g on (g.queue, g.consumer_group) = ('wide', name)
		where group_paused = (n % 2 = 0) and (effective_options->'retry_limit')::int = case when n % 5 = 0 then 12 else n end};

	run_all($UNDO, q{select queue_create('wide')}, 'begin',
		"select queue_subscribe('wide', name), queue_pause('wide', 'pop', name), queue_set('wide', 'retry_limit', '99', name) $each",
		"select queue_seek('wide', name, to_end => true), queue_set('wide', 'retry_limit', n::text, name) $each",
		"select queue_unsubscribe('wide', name), queue_subscribe('wide', name) $each where n % 5 = 0",
		"select queue_pause('wide', 'pop', name) $each where n % 10 = 0",
		"select queue_resume('wide', 'pop', name) $each where n % 2 = 1 and n % 5 <> 0",
		$REDO, 'commit');
	is($db->value($right), 40, 'each group has its last settings');
	settings_ok($db, 'changed beside them');
	kill_server();
	is($db->value($right), 40, 'also after a kill');
};

subtest 'a resume wakes a waiting pop' => sub {
	my $waiter = QlogWire->to($node, settings => { 'qlog.max_pop_wait' => '1h' });

	run_all(q{select queue_push('orders', '"held"')});
	$waiter->send_query(q{select payload from queue_pop('orders', 1, 'billing', wait => '1 h', auto_ack => true)});
	$node->poll_sql(q{select wait_event_type = 'Extension' from pg_stat_activity where pid = } . $waiter->pid);
	run_all(q{select queue_resume('orders')}, q{select queue_resume('orders', 'pop', 'search')});
	ok($waiter->busy(0.2), 'a resume of the queue or of another group leaves it waiting');
	run_all(q{select queue_resume('orders', 'pop', 'billing')});
	is_deeply($waiter->result->{rows}, [ ['"held"'] ], 'the resume of its group gives it the message');
	run_all(q{delete from qlog_messages where queue = 'orders'});
};

subtest 'a group that is dropped and subscribed again has no settings' => sub {
	my ($drop, $subscribe) = map {"select queue_$_('orders', name) from unnest('{billing, mail, search, sms}'::text[]) name"} qw(unsubscribe subscribe);

	foreach my $case (
		[ 'in two transactions', $REDO, $drop, $subscribe ],
		[ 'in one transaction', $REDO, 'begin', $drop, $subscribe, 'commit' ],
		[ 'in the transaction that sets them', 'begin', $REDO, $drop, $subscribe, 'commit' ])
	{
		my ($name, @statements) = @$case;

		run_all(@statements);
		is(shown_settings($db), $NONE, $name);
	}
	kill_server();
	is(shown_settings($db), $NONE, 'also after a kill');
	run_all(q{select count(queue_push('orders', to_json(n))) from generate_series(1, 10) n});
	is($db->value(qq{select count(*) from queue_pop('orders', 10, '$_')}), 10, "$_ pops without a limit") foreach qw(billing mail sms);
};

$node->stop;
done_testing();
