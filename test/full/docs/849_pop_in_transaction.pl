# The worker doc/examples/pop_in_transaction.py keeps the reason of a failure, and waits after a lost worker.
# Needs: python3-psycopg

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogPage;
use Test::More;

my $example = 'pop_in_transaction.py';
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);
my $worker;

END { local $? = $?; $worker->kill_kill(grace => 1) if $worker; }

sub sql { my ($sql) = @_; return $node->safe_psql('shop', $sql) }

sub has_ended
{
	return 1 unless $worker;
	$worker->pump_nb;
	return 0 if $worker->pumpable;
	$worker->finish;
	return 1;
}

# Waits until a query is true, and meanwhile starts the worker whenever it has ended.
sub supervise_until
{
	my ($query) = @_;
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'app', 'shop');

	return $node->wait_until(
		sub {
			return 1 if sql($query) eq 't';
			$worker = IPC::Run::start([ 'python3', '-c', example_block($example)->{code} ], '<', \undef, '2>', \my $errors)
			  if has_ended();
			return 0;
		},
		$query);
}

my $letter = q{select attempts, reason from qlog_dead_letters where queue = 'labels'};
my $has_letter = "select exists ($letter)";

page_database($node, 'shop');
block_sql_ok($node, 'shop', comment_blocks("doc/examples/$example"), 'app');
supervise_until($has_letter);
like(sql($letter), qr/^2\|duplicate key .*"label_order_id_key"/, 'the dead letter names the deferred constraint');
is(sql('select count(*) from label'), 1, 'and the good job is done');

# Order 0 ends its session. Sequences keep the number and the times of its runs, because they are not rolled back.
sql(q{
	select queue_purge_dead('labels');
	create sequence runs;
	create sequence run_1_ms;
	create sequence run_2_ms;
	create function kill_worker() returns trigger language plpgsql security definer as $$
	begin
		perform setval(format('run_%s_ms', nextval('runs')), (extract(epoch from clock_timestamp()) * 1000)::bigint);
		perform pg_terminate_backend(pg_backend_pid()), pg_sleep(180);
	end $$;
	create trigger kill_worker before insert on label for each row when (new.order_id = 0) execute function kill_worker()});

# Rollbacks use up the job's 16 free failures, for which the worker would wait a minute.
$worker->kill_kill(grace => 1);
undef $worker;
$node->poll_sql(q{select count(*) = 0 from pg_stat_activity where usename = 'app'});
sql(q{select queue_push('labels', '{"order": 0}')});
sql(q{do $$ begin perform queue_pop('labels'); raise serialization_failure; exception when serialization_failure then end $$;} x 16);
supervise_until($has_letter);
is(sql($letter), '2|its session or statement was ended more often than retry_limit allows', 'a job that kills its workers ends');
is(sql('select last_value from runs'), 2, 'it has run once for each attempt');
cmp_ok(sql('select b.last_value - a.last_value from run_1_ms as a, run_2_ms as b'), '>=', 4990, 'and has waited in between');

# The end of its session, and then a crash, interrupts a job that has no attempt to lose.
sql(q{select queue_purge_dead('labels'), queue_set('labels', 'retry_limit', '0')});
my $blocked = q{from pg_stat_activity where usename = 'app' and wait_event = 'relation'};
my %interruptions = (
	'its session or statement was ended' => sub { sql("select pg_terminate_backend(pid, 60000) $blocked") },
	'lost in a crash' => sub { sql('select qlog_checkpoint()'); $node->stop('immediate'); $node->start });
foreach my $error (sort keys %interruptions)
{
	my $locker = $node->background_psql('shop');

	$locker->query_safe('truncate label; begin; lock table label');
	sql(q{select queue_push('labels', '{"order": 2}')});
	supervise_until("select count(*) = 1 $blocked");
	$interruptions{$error}->();
	$locker->quit;
	is(sql(q{select attempt, last_error from qlog_messages where queue = 'labels'}), "0|$error", "a job is interrupted: $error");
	supervise_until("$has_letter or exists (select from label)");
	is(sql("select count(*), ($has_letter) from label"), '1|f', 'it is done all the same');
}
$worker->kill_kill(grace => 1);
undef $worker;
$node->stop;

done_testing();
