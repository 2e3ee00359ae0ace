# The steps of a job stay in its queue beside other transactions, and follow a job that an earlier version has moved.
# The regression test job_same_id has the cases that need only one session.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs without_jobs);
use QlogWire;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';
local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);

$node->sql(
	q{create extension qlog_jobs; create role web login;
	select queue_create(q, '{"lease": "1 h"}') from unnest('{payments, scratch, later}'::text[]) q;
	select queue_grant('scratch', 'web', 'all')});

sub import_id
{
	my ($queue, $id) = @_;
	return qq{select queue_import('$queue', json_populate_record(null::qlog_export_row,
		'{"message_id": "$id", "payload": 0}'), null)};
}

sub pop_job { return $_[0]->value("select format('%s, %L', lease_id, message_id) from queue_pop('$_[1]')") }

subtest 'two jobs with one id begin at once' => sub {
	my $worker = QlogWire->to($node);
	my $web = QlogWire->to($node, user => 'web');
	my $id = $worker->value(q{select queue_push('payments', '1')});

	$web->value(import_id('scratch', $id));
	my ($real, $copy) = (pop_job($worker, 'payments'), pop_job($web, 'scratch'));

	# Neither transaction sees the other's first records. The last key is the copy's, so its first look finds its own.
	$web->value("begin; select job_step($copy, 'zzz')");
	$worker->value(
		qq{select job_step($real, 'load', '"secret"'), job_step($real, 'load again');
		select job_send('payments', '$id', 'paid', '"secret"'); select job_fail_step($real, 'charge', '', 'secret', 1)});
	$web->value('commit');

	is($web->query("select * from $_")->{error}, 'QL004', "the copy is held in $_" =~ s/\(.*//r)
	  foreach "job_records($copy)", "job_wait_for($copy, 'paid')", "job_fail_step($copy, 'charge', '', '')",
	  "job_give_up($copy, 'charge')", "job_step($copy, 'charge')";
	is($web->value("select string_agg(name, ' ') from job_history('scratch', '$id')"), 'zzz', 'its history has its own step');
	unlike($web->value('select string_agg(j::text, $$ $$) from job_long_jobs() j'), qr/load|charge|secret/,
		'and the list shows nothing of the other job');
	is($worker->query("select job_records($real)")->{error}, 'QL004', 'the other job does not replay that step');

	$web->value("select job_ack($copy), job_forget_steps($copy)");
	is($worker->value("select string_agg(name, ', ') from job_records($real)"),
		'load, load again, paid, charge', 'and has all of its own once the copy has ended');
	$worker->value("select job_ack($real), job_forget_steps($real)");
};

subtest 'a redrive takes along the first event of a dead job' => sub {
	my ($operator, $sender) = map { QlogWire->to($node) } 1 .. 2;
	my $id = $node->sql(q{select queue_push('payments', '2')});

	$node->sql(q{select queue_reject(lease_id) from queue_pop('payments')});
	is($sender->value("begin; select job_send('payments', '$id', 'paid')"), 'dead', 'the job takes the event');
	$operator->send_query(q{select queue_redrive('payments', to_queue => 'later')});
	$node->poll_wait_event('userlock');
	$sender->value('commit');
	is($operator->result->{error}, undef, 'the redrive waits for the sender');
	is($operator->value('select state from job_wait_for(' . pop_job($operator, 'later') . ", 'paid')"),
		'done', 'and the job has the event in its new queue');
};

# The library would register the queue through a function that version 1.6 lacks.
sub reject_after_step
{
	my ($database, $step) = @_;

	return with_old_jobs($node, $database, qq{select _qlog_jobs.register(_qlog_jobs.qlog_id_of('first'));
		select job_step(lease_id, message_id, '$step'), queue_reject(lease_id) from queue_pop('first')});
}

# Makes a database in which no upkeep has run since a job was redriven and another was imported into a second queue.
# That queue has other roles than the first, so the jobs need permits.
sub make_moves
{
	my ($database, $version) = @_;

	$node->sql("create database $database");
	$node->safe_psql($database, old_jobs($node, $version, 'cascade'));
	$node->safe_psql(
		$database, q{select queue_create(q), queue_grant('scratch', 'web', 'all') from unnest('{scratch, first, second}'::text[]) q;
		select queue_grant('second', 'web', 'pop');
		create foreign table second_copy (message_id uuid, payload json) server queue_copy options (queue 'second');
		create foreign table scratch_copy (message_id uuid, payload json) server queue_copy options (queue 'scratch');
		select queue_push('first', '1'), queue_push('first', '2')});

	my $move = $version eq '1.6' ? \&without_jobs : \&with_old_jobs;

	reject_after_step($database, 'redriven');
	$move->($node, $database, q{select queue_redrive('first', to_queue => 'second')});
	reject_after_step($database, 'imported');
	$move->($node, $database, q{select queue_redrive('first');
		select queue_import('second', e, null) from queue_export('first') e;
		select queue_purge('first')});
	return;
}

sub restore_as
{
	my ($copy, $database) = @_;

	system_or_bail('pg_dump', '-Fc', '-f', $dump, $database);
	$node->sql("create database $copy");
	system_or_bail('pg_restore', '--exit-on-error', '-d', $copy, $dump);
	$node->safe_psql($copy, 'select qlog_finish_move()');
	return;
}

sub steps_in
{
	my ($database, $queue) = @_;
	return $node->safe_psql($database, qq{call job_upkeep();
		select string_agg(name, ' ' order by name) from queue_pop('$queue', 2), job_records(lease_id, message_id)});
}

foreach my $version ('1.6', '1.7')
{
	subtest "jobs that version $version has moved keep their steps" => sub {
		my $database = 'moved_' . $version =~ tr/./_/r;

		make_moves($database, $version);
		restore_as("${database}_copy", $database);
		is(steps_in("${database}_copy", 'second'), 'imported redriven', 'in a restored dump');
		$node->safe_psql($database, 'alter extension qlog_jobs update');
		is(steps_in($database, 'second'), 'imported redriven', 'and in the database itself');
	};
}

subtest 'a job that version 1.6 has imported resumes beside its original' => sub {
	$node->sql('create database both_kept');
	$node->safe_psql('both_kept', old_jobs($node, '1.6', 'cascade') . q{; select queue_push('first', '1'), queue_create('second')});
	reject_after_step('both_kept', 'before');
	without_jobs($node, 'both_kept', q{select queue_redrive('first'); select queue_import('second', e, null) from queue_export('first') e});
	$node->safe_psql('both_kept', 'alter extension qlog_jobs update');
	is(steps_in('both_kept', 'second'), 'before', 'if both queues have the same roles');
};

subtest 'a restore gives no steps to a queue that merely has the id' => sub {
	my $id = $node->safe_psql('moved_1_7', q{select queue_push('first', '3')});

	$node->safe_psql('moved_1_7',
		q{select job_step(lease_id, message_id, 'secret'), queue_reject(lease_id) from queue_pop('first');
		set role web; } . import_id('scratch', $id));
	restore_as('intruded', 'moved_1_7');
	like(eval { steps_in('intruded', 'scratch') } // $@, qr/job $id of queue "scratch" is held/, 'its job is held');
};

subtest 'a clone gives no outcome to the queue that has taken an old name' => sub {
	$node->safe_psql(
		'moved_1_6', q{select queue_push(q, '1') from unnest('{renamed, dropped}'::text[]) q;
		select job_ack(lease_id, message_id, '1') from unnest('{renamed, dropped}'::text[]) q, queue_pop(q);
		select queue_rename('renamed', 'kept'), queue_drop('dropped');
		select queue_create('renamed'), queue_create('dropped')});
	$node->sql('create database clone template moved_1_6');
	is($node->safe_psql('clone', 'select queue from job_outcomes'), 'kept', 'although no upkeep has run');
};
$node->stop;

done_testing();
