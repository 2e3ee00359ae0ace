# What qlog_jobs 1.3 has stored is whole after an update or a restore, and the update leaves the objects of a new installation.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogHistory;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs without_jobs);
use Test::More;

QlogNode::without_upkeep();

my @conf = ('fsync = off', 'jit = off', 'client_min_messages = error');
my $node = QlogNode->started('main', extension => 0, conf => [ @conf, 'wal_level = logical', 'max_wal_senders = 4' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $old = "create extension qlog_jobs version '1.3'";
my $update = 'alter extension qlog_jobs update';

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql('create extension qlog; create role app; create role reports');

my $portrait = slurp_file("$ENV{TEST_INPUTS}/test/lib/portrait.sql") =~ s/extname = 'qlog'/extname = 'qlog_jobs'/r;
foreach my $before ('', 'alter default privileges revoke execute on functions from public; alter default privileges grant select on tables to reports')
{
	my %portrait_after = map { $_ => [ split /\n/, $node->sql("begin; $before; @{[ old_jobs($node, $_) ]}; $update; $portrait rollback") ] } QlogHistory::versions_from('1.3');
	my @new = split /\n/, $node->sql("begin; $before; create extension qlog_jobs; $portrait rollback");

	cmp_ok(scalar @new, '>', 500, 'the portrait shows the extension');
	foreach my $version (sort keys %portrait_after)
	{
		my %count;

		$count{$_}++ foreach @new;
		$count{$_}-- foreach @{ $portrait_after{$version} };
		is(join("\n", map { ($count{$_} > 0 ? 'lacks ' : 'has ') . $_ } grep { $count{$_} } sort keys %count), '',
			"an update from $version equals a new installation after '$before'");
	}
}

# job_status gains columns under the objects that read it.
my $status = q{job_status('any', gen_random_uuid())};
my (undef, $read, $warned) = $node->psql('postgres', qq{begin; $old; select from queue_create('any');
	create view plain as select * from $status;
	create view numbered as select * from $status with ordinality;
	create function state() returns text begin atomic select state from $status; end;
	set local client_min_messages = warning; $update;
	table plain; table numbered; select state(), steps from $status; rollback});
is($read, "unknown|||||||\nunknown||||||||1\nunknown|0", 'views and functions on job_status go on working');
is(join(' ', $warned =~ /(\w+) would not be restored/g), 'numbered', 'the update names the one that a dump would not restore');

# Outcomes lie in several slots. One queue was renamed and one dropped since the last upkeep, and one flow is due.
$node->sql($old);
without_jobs($node, 'postgres', q{
	select queue_create(q, '{"lease": "1 h"}'), queue_grant(q, 'app', 'all') from unnest('{pieces, after, dropped, paused}'::text[]) q;
	select queue_push_batch(q, '{1,2,3,4}', '{ann,bob,NULL,NULL}') from unnest('{pieces, dropped}'::text[]) q;
	select job_ack(lease_id, message_id, '{"n":  1.0e2}', interval '1 h' * 9 ^ payload::text::int) from unnest('{pieces, dropped}'::text[]) q, queue_pop(q, 4);
	select flow_push(flow_open('after', '"finished"'), 'pieces', '5'), flow_open('paused', '"refused"');
	select job_ack(lease_id, message_id, '5'), queue_pause('paused', 'both') from queue_pop('pieces');
	call job_upkeep();
	select flow_push(flow_open('after', '"due"'), 'pieces', '6');
	select flow_push_batch(flow_open('after', '"open"'), 'pieces', '{7,8,9}');
	select job_ack(lease_id, message_id, payload::text) from queue_pop('pieces', 2);
	select queue_reject(lease_id, reason => 'bad') from queue_pop('pieces');
	create table running as select lease_id, message_id from queue_pop('pieces');
	select job_report('pieces', message_id, '50') from running});
$node->sql(q{
	select queue_rename('pieces', 'parts'), queue_drop('dropped');
	select queue_create('dropped'), queue_grant('dropped', 'app', 'all');
	create view mine as select count(*) from job_outcomes, job_flows, job_progress, job_queues;
	revoke execute on function flow_cancel from public});

my $outcomes = 'set role app; select * from job_outcomes order by message_id; reset role';
my $flows = q{select flow_id, queue, state, on_failure, members, done, opened_at, ended_at, follow_up_id,
	array(select result::text from flow_members(flow_id) where state = 'done') from job_flows order by 1};
my $look = "$outcomes; $flows; select failed, held_by from job_flows order by flow_id; table job_progress; table mine";
my $follow_ups = q{call job_upkeep(); select string_agg(payload #>> '{}', ' ' order by payload #>> '{}') from qlog_messages where queue in ('after', 'paused')};
my $before = with_old_jobs($node, 'postgres', $look);

is(scalar(() = $before =~ /^parts\|/mg), 8, 'there are outcomes and a report to lose');

# A dump relies on the names that upkeep has noted.
with_old_jobs($node, 'postgres', 'select _qlog_jobs.upkeep_step(1)');
system_or_bail('pg_dump', WITHOUT_MESSAGES, '-Fc', '-f', "$dir/dump", 'postgres');
my $dumped = with_old_jobs($node, 'postgres', "$outcomes; $flows");
foreach my $db (qw(parallel triggerless))
{
	$node->sql("create database $db");
	system_or_bail('pg_restore', '--exit-on-error', @$_, '-d', $db, "$dir/dump")
	  foreach $db eq 'parallel' ? ['-j2'] : (['--schema-only'], [ '--data-only', '--disable-triggers' ]);
	is($node->safe_psql($db, "$follow_ups; select extversion <> '1.3' from pg_extension where extname = 'qlog_jobs'"), "\nt", "the $db restore has today's version, and holds the flows")
	  if $db eq 'parallel';
	$node->safe_psql($db, 'select qlog_finish_move()') if $db eq 'triggerless';
	is($node->safe_psql($db, "$outcomes; $flows"), $dumped, "the $db restore has the outcomes and flows");
}

$node->sql("select queue_rename('parts', 'bits')");
with_old_jobs($node, 'postgres', 'select _qlog_jobs.upkeep_step(1)');
$node->sql("select queue_rename('bits', 'parts'); $update");
is($node->sql($look), $before, 'after the update, everything looks as before');
is($node->sqlstate('set role app; select flow_cancel(gen_random_uuid())'), '42501', 'a function stays revoked');
is($node->sql("$follow_ups; select queue, cause from job_held_flows order by 1"), "due finished\nafter|member\npaused|follow-up", 'upkeep finds what is due, and what is held');
$node->sql(q{
	select queue_resume('paused'), queue_redrive('parts'), job_ack(lease_id, message_id, '9') from running;
	select job_ack(lease_id, message_id, '8') from queue_pop('parts')});
is($node->sql($follow_ups), 'due finished open refused', 'and the other flows go on');
$node->sql('drop view mine; drop extension qlog_jobs');
is($node->sql("select to_regnamespace('_qlog_jobs')"), '', 'the extension can be dropped whole');

# A subscriber is updated first, and its publisher later.
my $other = QlogNode->started('subscriber', extension => 0, conf => \@conf);
my $job = q{select flow_push(flow_open('after'), 'parts', '1'); select job_ack(lease_id, message_id, '1') from queue_pop('parts')};

$node->sql('create database publisher');
$_->[0]->safe_psql($_->[1], "create extension qlog_own_schema cascade; $old; select qlog.queue_create('after'), qlog.queue_create('parts')")
  foreach [ $node, 'publisher' ], [ $other, 'postgres' ];
sub publish { return without_jobs($node, 'publisher', "set search_path = public, qlog; $_[0]") }
sub arrive_ok { return ok($other->poll_sql("select count(*) = $_[0] from job_outcomes"), $_[1]) }
publish("$job; create publication everything for all tables");
$other->sql("create subscription copy connection '" . $node->connstr('publisher') =~ s/'//gr . "' publication everything");
$other->poll_sql("select bool_and(srsubstate = 'r') from pg_subscription_rel");
with_old_jobs($other, 'postgres', 'call job_upkeep()');
$other->sql($update);
my $pushed = $other->sql('select count(*) from qlog.qlog_messages');
publish($job);
arrive_ok(2, 'an updated subscriber gets the outcomes of 1.3');
$node->safe_psql('publisher', $update);
$node->wait_for_catchup('copy');
$other->sql('alter subscription copy refresh publication with (copy_data = false)');
$node->safe_psql('publisher', "set search_path = public, qlog; $job");
arrive_ok(3, 'and after a refresh those of the updated publisher');
is($other->sql('call job_upkeep(); select count(*) from qlog.qlog_messages'), $pushed, 'it pushes none of their follow-ups');
$_->stop foreach $other, $node;

done_testing();
