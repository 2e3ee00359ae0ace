# A worker in plain SQL that answers with queue_fail: a lasting conflict ends, a wait costs nothing, and a backlog does not die together.
# An answer to a lease whose pop was rolled back says so.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', q{qlog.max_pop_wait = '3 min'} ]);

# A payload is a statement. The worker runs so many jobs, and waits for each.
$node->sql(q{
	create extension qlog_jobs;
	create table locked ();
	select queue_create('full', '{"max_bytes": 0}');
	create procedure work(queue text, jobs int default 1) language plpgsql as $$
	declare
		m qlog_message;
	begin
		for i in 1 .. jobs loop
			select * into strict m from queue_pop(queue, wait => '3 min');
			commit;
			begin
				execute m.payload #>> '{}';
				perform queue_ack(m.lease_id, strict => true);
			exception when others then
				perform queue_fail(m.lease_id, null, sqlstate, sqlerrm);
			end;
			commit;
		end loop;
	end $$;
	create procedure use_up_free_failures(queue text, messages int) language plpgsql as $$
	begin
		for i in 1 .. 16 loop
			begin
				for k in 1 .. messages loop
					perform queue_pop(queue);
				end loop;
				raise serialization_failure;
			exception when serialization_failure then
			end;
		end loop;
	end $$});

# Makes a queue of equal jobs. Rollbacks use up their 16 free failures, for which the worker would wait many seconds.
sub worn_jobs
{
	my ($queue, $retry_limit, $statement, $messages) = @_;

	$node->sql(qq{select queue_create('$queue', '{"retry_limit": $retry_limit, "lease": "1 h"}');
		select count(queue_push('$queue', to_json(\$job\$$statement\$job\$::text))) from generate_series(1, $messages)});
	return $node->sql("call use_up_free_failures('$queue', $messages)");
}

sub state_of { my ($queue) = @_; return $node->sql("select state, attempt, last_error from qlog_messages where queue = '$queue'") }

my $lock = 'lock table locked nowait';
my $lock_error = 'could not obtain lock on relation "locked"';
my $locker = $node->background_psql('postgres');
$locker->query_safe('begin; lock table locked');

$node->sql(qq{select queue_create('new', '{"retry_limit": 0}'), queue_push('new', '"$lock"')});
$node->sql(q{call work('new', 5)});
is(state_of('new'), "retrying|0|$lock_error", 'the first conflicts are free, and the message shows its error');

worn_jobs('lasting', 1, $lock, 1);
$node->sql(q{call work('lasting')});
is(state_of('lasting'), "retrying|1|$lock_error", 'a conflict that lasts costs an attempt');
$node->sql(q{call work('lasting')});
is(state_of('lasting'), "dead|2|$lock_error", 'and ends in a dead letter with its error');

# A held job keeps the error that it had before.
my %waits = (
	'a full queue' => [ q{select queue_push('full', '1')}, 'queue "full" is full' ],
	'a held job' => [ q{do $$ begin raise 'held' using errcode = 'QL004'; end $$}, 'rolled back by a conflict' ],
	'a lost lease' => [ 'select queue_ack(42, strict => true)', 'lease 42 does not hold the messages any more' ]);
worn_jobs($_, 0, $waits{$_}[0], 1) foreach sort keys %waits;
foreach my $round (1, 2)
{
	foreach my $cause (sort keys %waits)
	{
		$node->sql("call work('$cause')");
		is(state_of($cause) =~ s/^\w+\|//r, "0|$waits{$cause}[1]", "$cause costs no attempt, round $round");
	}
}

# No message has an attempt to lose. The bound grows with the time that the host has taken.
worn_jobs('backlog', 0, $lock, 300);
my $began = $node->sql('select now()');
$node->sql(q{call work('backlog', 300)});
my ($dead, $allowed) = split /\|/,
  $node->sql("select dead, 1 + floor(extract(epoch from clock_timestamp() - '$began') / 20) from qlog_stat_queues where queue = 'backlog'");
cmp_ok($dead, '>=', 1, 'a conflict that meets 300 messages counts');
cmp_ok($dead, '<=', $allowed, 'but only for one of them in 20 s');
$locker->quit;
$node->sql("call work('backlog', 300 - $dead)");
is($node->sql(q{select acked + dead from qlog_stat_queues where queue = 'backlog'}), 300, 'the others are done once it is over');

# Each of these scripts has a session of its own, as in a pool.
$node->sql(q{select queue_create('pool', '{"retry_delay": "0"}'), queue_push('pool', '1')});
my $pop = q{select lease_id, message_id from queue_pop('pool')};
my ($lease, $id) = split /\|/, $node->sql("begin; $pop; rollback");
my %answers = (
	queue_ack => "queue_ack($lease, strict => true)",
	'queue_ack by id' => "queue_ack($lease, array['$id'::uuid], strict => true)",
	queue_ack_all => "queue_ack_all(array[$lease], strict => true)",
	queue_transaction => qq{queue_transaction('[{"op": "ack", "lease_id": "$lease"}]')},
	job_ack => "job_ack($lease, '$id', '1', strict => true)",
	job_step => "job_step($lease, '$id', 'one')");

sub error_of { my ($call) = @_; return ($node->psql('postgres', "\\set VERBOSITY verbose\nselect $call"))[2] }

like(error_of($answers{$_}), qr/QL001: .*because its pop was rolled back.*HINT:  Is autocommit off\?/s, "$_ names the rollback in another session")
  foreach sort keys %answers;
is($node->sql("select queue_ack($lease), queue_fail($lease)"), '0|0', 'the answers that are not strict return 0');
like(error_of("queue_fail($lease)"), qr/WARNING:  QL001: .*because its pop was rolled back.*HINT:  Is autocommit off\?/s, 'but queue_fail warns');
($lease) = split /\|/, $node->sql($pop);
$node->sql("select queue_fail($lease)");
like(error_of("queue_ack($lease, strict => true)"), qr/QL001: .* any more$/m, 'a lease that has ended otherwise is not blamed on a rollback');
$node->stop;

done_testing();
