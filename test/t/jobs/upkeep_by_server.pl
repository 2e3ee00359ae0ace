# The server does the upkeep of qlog_jobs in a database that has no handler, no schedule and no runner, and says so if it cannot.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'fsync = off', 'qlog.max_pop_wait = 3min' ]);
my $schedulers = q{select count(*) from pg_stat_activity where backend_type = 'qlog scheduler'};
my $open_flow = q{select flow_push(flow_open('albums'), 'photos', '1')};
my $ack = q{select job_ack(lease_id, message_id) from queue_pop('photos')};
my $follow_ups = q{select count(*) from queue_pop('albums', 10, wait => '3 min', auto_ack => true)};
my $finding = q{select detail, hint from qlog_health(idle => '0') where finding = 'upkeep_stopped'};

sub create_database
{
	my ($name) = @_;

	$node->sql("create database $name");
	return $node->safe_psql($name, q{create extension qlog_jobs cascade; select queue_create('albums'), queue_create('photos')});
}

sub set_workers
{
	my ($n) = @_;

	$node->sql("alter system set qlog.max_handler_workers = $n; select pg_reload_conf()");
	return $node->poll_sql('show qlog.max_handler_workers', $n);
}

# Counts the schedulers that the postmaster has started since this offset of its log.
sub schedulers_since
{
	my ($offset) = @_;

	return scalar(() = slurp_file($node->logfile, $offset) =~ /starting background worker process "qlog scheduler"/g);
}

subtest 'a database without qlog_jobs gets no process' => sub {
	$node->append_conf('postgresql.conf', 'log_min_messages = debug1');
	$node->restart;
	$node->sql(q{select queue_create('albums'), queue_create('photos'); create extension pgmq; select queue_push('photos', '0');
		select queue_pop('photos', auto_ack => true); select pg_sleep(1.5)});
	is(schedulers_since(0), 0, 'none has started');
};

subtest 'flows end' => sub {
	$node->sql("begin; create extension qlog_jobs; $open_flow; commit; $ack");
	is($node->sql($follow_ups), 1, 'even one that was opened with the installation');
	is($node->sql($finding), '', 'there is no finding');
	$node->sql("$open_flow; $ack");
	is($node->sql($follow_ups), 1, 'and so does a later one');
};

subtest 'an idle database has no process' => sub {
	$node->poll_sql($schedulers, 0);

	my $offset = -s $node->logfile;
	$node->sql(q{select queue_push('photos', '0')}) foreach 1 .. 3;
	$node->sql(q{select count(*) from queue_pop('photos', 3, auto_ack => true); select pg_sleep(3)});
	is(schedulers_since($offset), 0, 'new sessions and plain jobs start none');
};

subtest 'a call of job_upkeep waits for the server' => sub {
	my $caller = QlogWire->to($node);

	# The trigger keeps the server in the step that pushes the follow-up.
	$node->sql(q{
		create table gate ();
		create function public.linger() returns trigger language plpgsql as $$
		begin
			while not exists (select from public.gate) loop perform pg_sleep(0.01); end loop;
			return null;
		end $$;
		create trigger linger after update on _qlog_jobs.flows for each row when (new.state = 'finished') execute function public.linger()});
	$node->sql("$open_flow; $ack");
	$node->poll_sql("$schedulers and wait_event = 'PgSleep'", 1);
	$caller->send_query('call job_upkeep()');
	ok($node->poll_sql("select wait_event = 'advisory' from pg_stat_activity where pid = " . $caller->pid), 'it waits');
	$node->sql('insert into gate default values');
	is($caller->result->{error}, undef, 'and then returns');
	is($node->sql($follow_ups), 1, 'there is one follow-up');
	$node->sql('drop function linger() cascade');
};

subtest 'without processes there is a finding' => sub {
	set_workers(0);
	$node->poll_sql($schedulers, 0);
	$node->sql("$open_flow; $ack");
	like($node->sql($finding), qr/because qlog.max_handler_workers is 0\..*\|Let a superuser raise qlog.max_handler_workers and reload/, 'it names the setting');
	set_workers(6);
	is($node->sql($follow_ups), 1, 'the flow ends after its hint');
	is($node->sql($finding), '', 'and so does the finding');
};

subtest 'flows that were stuck end after a crash and a promotion' => sub {
	set_workers(0);
	$node->poll_sql($schedulers, 0);
	$node->sql("$open_flow; $ack; alter system reset qlog.max_handler_workers");
	$node->backup('stuck');

	my $standby = QlogNode->new('standby');
	$standby->init_from_backup($node, 'stuck', has_streaming => 1);
	$standby->start;
	my $early = QlogWire->to($standby);
	is($early->value('select count(*) from qlog_health where finding ~ \'upkeep\''), 0, 'a standby has no finding');
	$standby->promote;
	is($early->value($follow_ups), 1, 'a session from before the promotion gets the follow-up');
	$standby->stop;

	$node->kill9_everything;
	$node->start;
	is($node->sql($follow_ups), 1, 'a waiting pop gets it after the crash');
};

subtest 'the process is in the way of no statement' => sub {
	create_database('shop');
	foreach my $statement ('create database clone template shop', 'alter database shop rename to store', 'drop database store')
	{
		my $database = $statement =~ /^drop/ ? 'store' : 'shop';

		$node->wait_until(
			sub {
				$node->safe_psql($database, $open_flow);
				return $node->sql("$schedulers and datname = '$database'");
			},
			'a scheduler');
		is($node->sqlstate($statement), undef, $statement);
	}
	$node->safe_psql('clone', "delete from qlog_messages; $open_flow; $ack");
	is($node->safe_psql('clone', $follow_ups), 1, 'the clone has its own upkeep');
};

subtest 'a database that allows no connections is left alone' => sub {
	create_database('closed');
	my $session = QlogWire->to($node, dbname => 'closed');
	$node->poll_sql("$schedulers and datname = 'closed'", 0);
	$node->sql('alter database closed allow_connections false');

	my $offset = -s $node->logfile;
	$session->value($_) foreach $open_flow, $ack;
	$node->wait_until(sub { slurp_file($node->logfile, $offset) =~ /"closed" is not currently accepting/ }, 'the refusal');
	$node->sql('alter database closed allow_connections true');
	is($node->safe_psql('closed', $follow_ups), 1, 'until it is open again');
};

subtest 'a read-only database is left to the runners' => sub {
	create_database('frozen');
	my $writer = QlogWire->to($node, dbname => 'frozen');
	my $gives = sub {
		my ($query, $expected) = @_;
		return $node->wait_until(sub { $writer->value($query) eq $expected }, "$expected from $query");
	};
	my $findings = "select count(*) from ($finding) f";

	$writer->value(q{select count(*) from qlog_queues});
	$node->sql('alter database frozen set default_transaction_read_only = on');
	$node->poll_sql("$schedulers and datname = 'frozen'", 0);

	my $offset = -s $node->logfile;
	$writer->value(q{select queue_create('videos')});
	ok($gives->('select qlog_upkeep_is_stopped()', 't'), 'they are told to take over');
	is($writer->value($findings), 0, 'there is no finding without open flows');
	$writer->value($_) foreach $open_flow, $ack;
	$gives->($findings, 1);
	like($node->safe_psql('frozen', $finding), qr/because the database is read-only\..*\|Reset default_transaction_read_only/, 'an open flow brings one');
	unlike(slurp_file($node->logfile, $offset), qr/read-only transaction/, 'no error is logged');

	$node->sql('alter database frozen reset default_transaction_read_only');
	$node->poll_sql("$schedulers and datname = 'frozen'", 0);
	$writer->value(q{select queue_drop('videos')});
	is($writer->value($follow_ups), 1, 'the flow ends after the hint');
	ok($gives->("select not qlog_upkeep_is_stopped() and ($findings) = 0", 't'), 'and the server has the upkeep again');
};

subtest 'an upkeep that fails is a finding' => sub {
	$node->sql("create role former superuser; alter function _qlog_jobs.upkeep_step owner to former; alter role former nosuperuser; $open_flow");
	ok($node->poll_sql("select detail ~ 'last try has failed' from ($finding) f"), 'the finding appears');
	$node->sql("alter role former superuser; $ack");
	is($node->sql($follow_ups), 1, 'the flow ends once the cause is gone');
	ok($node->poll_sql($finding, ''), 'and so does the finding');
};

$node->stop;
done_testing();
