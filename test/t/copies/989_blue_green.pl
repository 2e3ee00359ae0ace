# The commands of doc/operations/blue-green.md move a cluster exactly, and no job runs on both servers.
# On the way, steps fail, are interrupted, are repeated and are tried out of order.
#
# The database "postgres" has QlogTwin's queues and their table. "work" has qlog_own_schema, pgmq and flows (QlogEveryState).
# "shop" has qlog and qlog_jobs in the schema public, with handlers, a schedule and long jobs. "plain" has no qlog.
# QLOG_UPGRADE_PG_CONFIG names the pg_config of a newer PostgreSQL for green, as in long test 160.
#
# Needs: rsync

use strict;
use warnings;

use File::Basename qw(dirname);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogEveryState;
use QlogOperator;
use QlogPage;
use QlogTwin;
use Test::More;

my @newer = map { (install_path => dirname((run_command([ $_, '--bindir' ]))[0])) } $ENV{QLOG_UPGRADE_PG_CONFIG} // ();
my @settings = ('fsync = off', 'wal_level = logical', 'max_worker_processes = 30', 'max_logical_replication_workers = 10', 'max_replication_slots = 20',
	'max_wal_senders = 20', "wal_retrieve_retry_interval = '50ms'", 'qlog.state_memory = 64MB', 'qlog.dedup_memory = 8MB', 'qlog.disk_reserve = 1MB',
	'max_prepared_transactions = 1');
my $blue = QlogOperator->initdb('blue')->set(@settings)->start;
my $green = QlogOperator->initdb('green', @newer)->set(@settings)->start;

note join ' to ', map { $_->sql('show server_version') } $blue, $green;

# ------------------------------------------------------------------------------------------------
# The page
# ------------------------------------------------------------------------------------------------

my ($site, $functions, @scripts) = map { $_->{code} } page_blocks('doc/operations/blue-green.md', 'sh');
my %script;
my $directory = PostgreSQL::Test::Utils::tempdir;
my @steps = qw(schemas replicate freeze stop copy adopt start);
my %number = map { $steps[$_] => $_ + 1 } 0 .. $#steps;

@script{ @steps, 'go_back' } = @scripts;
is(scalar @scripts, 8, 'the page has seven steps and the way back');

# The lines of move.sh that describe one server.
sub describe
{
	my ($colour, $node) = @_;
	my $pg_ctl = $node->config_data('--bindir') . '/pg_ctl';

	return sprintf qq{%1\$s='host=%3\$s port=%4\$d'\n%1\$s_QLOG=%5\$s\n%2\$s_server() { %6\$s -s -D %7\$s -l %8\$s "\$1"; }\n},
	  uc $colour, $colour, $node->host, $node->port, $node->qlog_dir, $pg_ctl, $node->data_dir, $node->logfile;
}

# The test's own values replace all of the page's example but the search path.
append_to_file("$directory/move.sh", join '', $site =~ /^(export PGOPTIONS.*\n)/m, 'export PGUSER=' . $blue->sql('select user') . "\n",
	'PATH=' . $green->config_data('--bindir') . ":\$PATH\n", describe(blue => $blue), describe(green => $green),
	sprintf("blue_controldata() { LC_ALL=C %s/pg_controldata %s; }\n", $blue->config_data('--bindir'), $blue->data_dir), $functions);

# Runs a script of the page, and returns its exit status and its output.
# The option "fault" is shell code that runs first. The script is interrupted once the function "until" returns true.
sub run_script
{
	my ($name, %option) = @_;
	my $output = "$directory/$name.out";
	my $code = join "\n", "cd $directory", $option{fault} // (), $script{$name};
	my $run = IPC::Run::start([ 'timeout', 2 * $PostgreSQL::Test::Utils::timeout_default, 'bash', '-c', $code ], '<', \undef, '>', $output, '2>&1');

	if ($option{until})
	{
		$green->wait_until($option{until}, "the moment to interrupt \"$name\"");
		$run->signal('TERM');
	}
	$run->finish;
	my $status = $run->full_result(0);
	foreach my $node ($blue, $green)
	{
		delete $node->{_session};
		$node->_update_pid(-e $node->data_dir . '/postmaster.pid' ? 1 : 0);
	}
	return ($status, slurp_file($output));
}

# Each other step refuses, and says nothing else.
sub only_step_ok
{
	my ($allowed, $progress) = @_;
	my @others = grep { $_ != $allowed } 1 .. @steps;

	is_deeply([ map { join ' ', run_script($steps[ $_ - 1 ]) } @others ], [ map { "256 step $_ cannot run, because $progress\n" } @others ],
		"steps @others refuse while $progress");
	return;
}

sub step_ok
{
	my ($name, %option) = @_;
	my ($status, $output) = run_script($name, %option);
	my $number = $number{$name};

	is($status, 0, "the script \"$name\" succeeds") or die $output, map { "$_\n" } QlogOperator::last_complaints();
	only_step_ok($number + 1, "step $number is done") if $number;
	return $output;
}

sub step_fails
{
	my ($name, $expected, $why, %option) = @_;
	my ($status, $output) = run_script($name, %option);
	my $number = $number{$name};

	ok($status != 0 && $output =~ $expected, "the script \"$name\" fails $why") or die "status $status: $output";
	only_step_ok($number, "step $number is unfinished");
	return;
}

# ------------------------------------------------------------------------------------------------
# Blue
# ------------------------------------------------------------------------------------------------

sub shop { return $_[0]->safe_psql('shop', $_[1]) }

sub await_shop
{
	my ($node, $sql) = @_;

	return $node->wait_until(sub { shop($node, $sql) eq 't' }, $sql);
}

# Blue's transaction ids are far ahead of green's.
$blue->sql(q{create extension qlog; do $$ begin for i in 1 .. 20000 loop perform pg_current_xact_id(); commit; end loop; end $$});
my $twin = QlogTwin->create($blue, $ENV{QLOG_SEED} // 1);
$blue->sql('alter table twin replica identity full');
$twin->work($blue);

$blue->sql('create role web login; create role billing login; create database shop owner billing; create database plain');
$blue->safe_psql('plain', 'create table notes (id serial primary key); insert into notes default values; create sequence unused; alter sequence unused restart 70');
shop($blue, sprintf <<'END', $blue->port);
	create extension qlog; create extension qlog_jobs;
	set role billing;
	create table orders (id serial primary key);
	create table effects (what text, on_blue boolean default current_setting('port') = '%d');
	select queue_create(name) from unnest('{orders, long, ticks, dropped, before_rename}'::text[]) as name;
	select queue_grant('orders', 'web', 'push'), queue_grant('long', 'web', 'pop');
	create trigger publish after insert on orders for each row execute function queue_push_row('orders');
	alter table orders enable always trigger publish;

	-- Order 6 is under way until blue is stopped.
	create function bill(m qlog_message) returns void language plpgsql as $$
	declare
		is_on_blue boolean;
		id int := substring(m.payload::text, '"id": ?(\d+)');
	begin
		insert into effects values ('order ' || id) returning on_blue into is_on_blue;
		perform pg_sleep(3600) where id = 6 and is_on_blue and not exists (select from pg_class where relname = 'gone_back');
	end $$;

	create function long_job(m qlog_message) returns void language plpgsql as $$
	declare
		kind text := m.payload #>> '{}';
	begin
		if not exists (select from job_resume(m.lease_id, m.message_id) where name = 'first') then
			insert into effects values (kind || ' begins');
			perform job_step(m.lease_id, m.message_id, 'first', '1');
			if kind = 'sleeper' then
				perform job_sleep(m.lease_id, m.message_id, 'pause', '1 day');
			else
				perform job_wait_for(m.lease_id, m.message_id, 'pause');
			end if;
			perform job_suspend(m.lease_id, m.message_id, 'pause');
			return;
		end if;
		insert into effects values (kind || ' ends');
	end $$;

	select handler_set('orders', 'bill', batch => 1), handler_set('long', 'long_job', outcomes => '1 day');
	select schedule_set('ticks', 'often', '1 second'), schedule_set('dropped', 'never', '0 3 1 1 *');
	create table jobs (kind text, id uuid);
	insert into jobs select 'sleeper', queue_push('long', '"sleeper"');
	insert into orders select from generate_series(1, 3);
END
fill_work($blue, '1.6');

# ------------------------------------------------------------------------------------------------
# Preparing green, while blue goes on
# ------------------------------------------------------------------------------------------------

only_step_ok(1, 'step 0 is done');
step_ok('schemas');

$blue->sql(q{select pg_create_physical_replication_slot('taken_' || i) from generate_series(1, 19) as i});
step_fails('replicate', qr/all replication slots are in use/, 'half way without slots');
$blue->sql(q{select pg_drop_replication_slot('taken_' || i) from generate_series(1, 19) as i});

$green->safe_psql('plain', 'alter table notes add constraint refuses check (false)');
step_fails('replicate', qr/\A(?!.*ERROR)/s, 'if it is interrupted while a first copy cannot succeed',
	until => sub { $green->log_contains('violates check constraint "refuses"') && $green->sql('select count(*) from pg_subscription') == 4 });
$green->safe_psql('plain', 'alter table notes drop constraint refuses');
step_ok('replicate');
$twin->work($blue);
shop($blue, q{set role billing;
	select queue_drop('dropped'), queue_rename('before_rename', 'renamed'), queue_revoke('long', 'web', 'pop');
	select queue_create('added', '{"retry_limit": 9}'), schedule_set('added', 'nightly', '0 3 1 1 *');
	insert into jobs select 'waiter', queue_push('long', '"waiter"');
	insert into qlog_ticks (queue, schedule, tick) values ('ticks', 'of a runner', '2020-01-01');
	insert into orders default values; insert into orders default values});
await_shop($blue, q{select count(*) = 7 from effects});
shop($blue, 'insert into orders select from generate_series(6, 9)');
await_shop($blue, q{select count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'});
await_shop($blue, q{select count(*) > 0 from qlog_messages where queue = 'ticks'});
await_shop($green, q{select count(*) = 9 from orders});

my $ids = q{select (select oid from pg_database where datname = 'shop'), 'billing'::regrole::oid};
my @ids = map { [ split /\|/, $_->sql($ids) ] } $blue, $green;
ok($ids[0][0] != $ids[1][0] && $ids[0][1] != $ids[1][1], 'a database and a role have other OIDs on green');
is(shop($green, q{select count(*) from effects where not on_blue; select count(*) from qlog_messages where queue = 'ticks'}), "0\n0", 'nothing runs on green');

# ------------------------------------------------------------------------------------------------
# The switch
# ------------------------------------------------------------------------------------------------

$blue->safe_psql('plain', q{create table late (); begin; insert into notes default values; prepare transaction 'open'});
$blue->sql('create database newer');
step_fails('freeze', qr/\Adatabase not replicated: newer\nprepared transaction: open\ntable not replicated: late\n\z/, 'at what green would lack');
$blue->safe_psql('plain', q{commit prepared 'open'; drop table late; drop database newer});
$twin->work($blue);

# Upkeep sees neither flow on blue. One is due, and its note has a transaction id of blue. The other is as old as its queues.
shop($blue, q{begin; select queue_create('members'), queue_create('after'); select flow_push(flow_open('after', '"open"'), 'members', '1', partition => 'open'); commit;
	select flow_push(flow_open('after', '"due"'), 'members', '2', partition => 'due');
	select job_ack(lease_id, message_id, '20') from queue_pop('members', partition => 'due')});
step_ok('freeze');
like(($blue->psql('shop', 'select', extra_params => [qw(-U web)]))[2], qr/too many connections/, 'blue keeps the application out');

sub contents
{
	my ($node) = @_;

	return join "\n", work_contents($node), shop($node, q{
		select * from queue_definitions();
		select queue, message_id, payload, state, attempt, case when state = 'delayed' then visible_at end from qlog_messages order by 1, 2;
		select queue, name, owner, next_at, last_at, last_message_id, held from qlog_schedules order by 1, 2;
		select queue, function, owner from qlog_handlers order by 1;
		select kind, state, last_step, waits_for from jobs, job_status('long', id) order by 1;
		select * from effects order by 1; select * from qlog_ticks});
}
my $contents = contents($blue);

# A fault that runs this SQL on blue when step 4 has copied everything, and is about to stop blue.
sub before_stop { return (fault => qq{trap '[ "\$BASH_COMMAND" != "blue_server stop" ] || blue plain -c "$_[0]"' DEBUG}) }

# A superuser writes before step 4 and during it. Autovacuum and qlog's background tasks also commit, but write no rows.
$blue->safe_psql('plain', 'insert into notes default values');
step_fails('stop', qr/something still writes on blue/, "after a superuser's write", before_stop('insert into notes default values'));
step_ok('stop', before_stop('select pg_current_xact_id(); commit; analyze notes'));

step_fails('copy', qr/no room/, 'with rsync', fault => 'rsync() { command rsync --exclude=store "$@"; echo no room; return 11; }');
step_ok('copy');

step_fails('adopt', qr/^shop\|orders\|billing\|4\|0\|0\|$/m, 'after it has listed the queues under their names',
	fault => 'psql() { [[ "$*" != *qlog_finish_move* ]] && command psql "$@"; }');
step_ok('adopt');
is($green->sql('select count(*) from pg_subscription'), 0, 'green has no subscription left');
ok(!-e $blue->data_dir . '/postmaster.pid', 'blue is stopped');
$twin->is_in($green, 'the queues on green are equal to their table');
is_deeply([ split /\n/, contents($green) ], [ split /\n/, $contents ], 'green has all that blue had, and has run nothing yet');
is($green->safe_psql('plain', q{insert into notes default values; select array_agg(id order by id) from notes; select nextval('unused')}),
	"{1,2,3,4,5}\n70", "the superuser's rows have arrived, and sequences go on");
is($green->safe_psql($_, q{select status from qlog_check_setup() where name = 'moved_queues'}), 'ok', "nothing is left behind in $_") foreach qw(postgres shop work);

# ------------------------------------------------------------------------------------------------
# Green goes on
# ------------------------------------------------------------------------------------------------

my $standby = QlogOperator->named('standby', @newer);
QlogOperator::run($green->installed_command('pg_basebackup'), '--dbname', $green->connstr, qw(--checkpoint=fast --no-sync --pgdata), $standby->data_dir);
$standby->settle->set(@settings)->follow($green);

my $ticks = shop($green, q{select count(*) from qlog_messages where queue = 'ticks'});
my $effects = q{select string_agg(what, ', ' order by what) from effects group by on_blue order by on_blue desc};
my $on_blue = 'order 1, order 2, order 3, order 4, order 5, sleeper begins, waiter begins';

step_ok('start');
shop($green, q{insert into orders default values; select job_send('long', id, 'pause') from jobs where kind = 'waiter'});
await_shop($green, q{select count(*) = 1 from qlog_messages where queue in ('orders', 'long')});
is(shop($green, $effects), "$on_blue\norder 10, order 6, order 7, order 8, order 9, waiter ends", 'each job and step has run on one server, and the sleeper sleeps on');
await_shop($green, "select count(*) > $ticks from qlog_messages where queue = 'ticks'");
is(shop($green, q{select count(*) - count(distinct headers->>'tick') from qlog_messages where queue = 'ticks'}), 0, 'the schedule goes on, and repeats no tick');
shop($green, q{update qlog_messages set visible_at = now() where queue = 'long'});
await_shop($green, q{select bool_and(state = 'done') from jobs, job_status('long', id)});
is(shop($green, q{select count(*) from effects where what like 'sleeper%'}), 2, 'the sleeper wakes up after its first step');
shop($green, q{select job_ack(lease_id, message_id, '10') from queue_pop('members')});
await_shop($green, q{select count(*) = 2 from qlog_messages where queue = 'after'});
is(shop($green, q{select payload, result from qlog_messages, flow_members((headers->>'qlog_after_flow')::uuid) where qlog_messages.queue = 'after' order by payload::text}),
	qq{"due"|20\n"open"|10}, 'the server finishes both flows, with their results');
finish_work_ok($green);

my $on_green = $twin->clone;
$on_green->step($green, 'push_every_dedup_id', $_) foreach qw(paired alone);
$on_green->work($green);
$on_green->is_in($standby->catch_up($green), 'a new standby of green is equal');
$standby->discard;
$green->kill9_everything;
$on_green->is_in($green->start, 'green keeps new work over a crash');
is($on_green->drain($green), 0, 'pops deliver every message once');

# ------------------------------------------------------------------------------------------------
# Blue is as it was at the switch
# ------------------------------------------------------------------------------------------------

$green->stop;
$blue->start;
is(contents($blue), $contents, 'blue runs nothing if it is started by mistake');

is(join(' ', run_script('go_back')), "256 green has begun to work\n", 'the way back is closed after the last step');

# Blue cannot tell that green has worked, so it also serves for a move in which it was started after step 4.
shop($blue, 'create table gone_back ()');
$blue->stop;
unlink "$directory/progress";
append_to_file("$directory/progress", "step 4 is done\n");
step_fails('copy', qr/cannot confirm that blue has stayed stopped/, 'if blue has run again');
step_ok('go_back');
only_step_ok(1, 'step 0 is done');
is(shop($blue, 'select slot_name from pg_replication_slots union all select pubname from pg_publication'), '', 'no slot or publication is left');
$twin->is_in($blue, 'after going back, the queues on blue are equal to their table');
await_shop($blue, q{select count(*) = 0 from qlog_messages where queue = 'orders'});
is($blue->safe_psql('shop', 'select user', extra_params => [qw(-U web)]), 'web', 'its handlers run, and the application can connect');

done_testing();
