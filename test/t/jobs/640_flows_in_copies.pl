# A restore, a clone and a logical subscriber push no follow-up until qlog_finish_move() releases their flows, and none early after that.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my @conf = ('fsync = off', "search_path = 'public, qlog'", 'client_min_messages = error');
my $node = QlogNode->started('main', extension => 0, conf => [ @conf, 'wal_level = logical', 'max_wal_senders = 4' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $install = 'create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog';
my $work = "select count(job_ack(lease_id, message_id, payload::text)) from queue_pop('parts', %d)";
my $follow_ups = q{call job_upkeep(); select string_agg(payload #>> '{}', ' ' order by payload #>> '{}') from qlog_messages where queue = 'after'};
my $members = q{select string_agg(concat(state, result), ' ' order by concat(state, result)) from flow_members((select flow from flows where name = '%s'))};
my $held = 'select queue, cause, flows from job_held_flows';
my $finding = q{select queue, detail from qlog_health where finding = 'copied_flows_held'};

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
sub in_db { return $node->safe_psql(@_) }

# Of "hold", 1 is done, and 2 is replaced by 3. "due" has no unfinished member, and "empty" none at all. Upkeep has seen none of them.
$node->sql('create role app login; create database shop owner app');
in_db('shop', qq{$install; select queue_create('after'), queue_create('parts', '{"lease": "1 h"}');
	create table flows (name text primary key, flow uuid);
	begin;
	insert into flows select name, flow_open('after', to_json(name), case name when 'hold' then 'hold' else 'continue' end)
	from unnest('{due, hold, continue, empty}'::text[]) name;
	select flow_push(flow, 'parts', '0') from flows where name = 'due';
	select flow_push(flow, 'parts', '1'), flow_push(flow, 'parts', '2', dedup_id => 'key'), flow_push(flow, 'parts', '4') from flows where name = 'hold';
	select flow_push_batch(flow, 'parts', '{5,6}', headers => array['{"zero": "\\u0000"}', null]) from flows where name = 'continue';
	commit;
	select flow_push(flow, 'parts', '3', dedup_id => 'key', on_duplicate => 'replace') from flows where name = 'hold';
	} . sprintf $work, 2);

command_ok([ qw(pg_dump -U app --schema-only --exclude-table=flows -f), "$dir/schema", 'shop' ], 'the owner of the database can dump its schema');
command_ok([ qw(pg_dump -Fc -f), "$dir/dump", 'shop' ], 'a dump with messages');
my ($list) = run_command([ 'pg_restore', '-l', "$dir/dump" ]);

# A parallel restore commits these tables in any order. Here upkeep runs after each of them.
my @orders = (
	[qw(flows known_queues qlog_dumped_queues members qlog_dumped_messages outcomes)],
	[qw(qlog_dumped_queues known_queues members flows outcomes qlog_dumped_messages)],
	[qw(qlog_dumped_messages flows members outcomes known_queues qlog_dumped_queues)]);
foreach my $n (0 .. $#orders)
{
	my $db = "restored_$n";
	my $early = '';

	$node->sql("create database $db");
	system_or_bail('pg_restore', '--schema-only', '-d', $db, "$dir/dump");
	foreach my $table (@{ $orders[$n] })
	{
		append_to_file("$dir/$db.$table", join '', grep { /TABLE DATA \S+ $table / } split /^/, $list);
		system_or_bail('pg_restore', '--exit-on-error', '-L', "$dir/$db.$table", '-d', $db, "$dir/dump");
		$early .= in_db($db, $follow_ups);
	}
	is($early, '', "no follow-up comes during a restore of @{ $orders[$n] }");
	is(in_db($db, $held), 'after|copy|4', 'the flows count as held');
	is(in_db($db, $finding), 'after|A restore or a clone has brought 4 open flows, whose follow-ups are held.', 'qlog_health finds them');
	like(in_db($db, 'select distinct held_by from job_flows'), qr/^[^\n]*qlog_finish_move\(\) releases it$/, 'and name the call that releases them');

	# Workers may start before the release, and finish some of the members or all.
	in_db($db, sprintf $work, 2 * $n) if $n > 0;
	is(in_db($db, $follow_ups), '', 'none comes after ' . 2 * $n . ' of 4 members have run');
	in_db($db, 'select qlog_finish_move()');
	is(in_db($db, $finding), '', 'the release ends the finding');
	is(in_db($db, $follow_ups), ('due empty', 'due empty', 'continue due empty hold')[$n], 'the release frees only flows whose members have all run');
	in_db($db, sprintf $work, 9);
	is(in_db($db, $follow_ups), 'continue due empty hold', 'the others follow their members');
	is(in_db($db, sprintf "$members; $members; $held", 'hold', 'continue'), "done1 done3 done4 duplicate\ndone5 done6", 'with each result once');
}

$node->sql('create database cancelled');
system_or_bail('pg_restore', '-j2', '-d', 'cancelled', "$dir/dump");
is(in_db('cancelled', q{select flow_cancel(flow) from flows where name = 'hold'; select payload from qlog_messages where queue = 'parts'}),
	"t\n5\n6", 'a cancel finds the restored members');

# A clone has no messages. The second one takes the name of the database that it came from.
$node->sql($_) foreach 'create database saved template shop', 'alter database shop rename to original', 'create database shop template saved';
foreach my $db ('saved', 'shop')
{
	is(in_db($db, "$follow_ups; $held; select count(*) from job_outcomes"), "\nafter|copy|4\n2", "the clone $db has the outcomes, and holds the flows");
	is(in_db($db, "select from flow_open('after', '\"own\"') f, flow_push(f, 'parts', '7'); " . sprintf($work, 1) . "; $follow_ups") =~ s/.*\n//sr, 'own', 'its own flows finish');
}
in_db('shop', 'select qlog_finish_move()');
is(in_db('shop', "$follow_ups; $held"), "continue due empty own\nafter|member|1", 'after the release, its members are lost');
is(in_db('original', $follow_ups), 'due empty', 'the original goes on under a new name');

# The subscriber has queues of the same names, and work of its own.
my $other = QlogNode->started('subscriber', extension => 0, conf => \@conf);
my $own_flow = "select from flow_open('after', '\"own\"') f, flow_push(f, 'parts', '7'); " . sprintf $work, 1;

$other->sql("$install; select queue_create('after'), queue_create('parts'); create table flows (name text primary key, flow uuid); $own_flow");
in_db('original', 'create publication everything for all tables');
$other->sql("create subscription copy connection '" . $node->connstr('original') =~ s/'//gr . "' publication everything");
$other->poll_sql("select bool_and(srsubstate = 'r') from pg_subscription_rel");
in_db('original', sprintf($work, 9) . q{; select queue_push('new', '1'); select job_ack(lease_id, message_id, '1', '1 s') from queue_pop('new')});
$other->poll_sql('select count(*) = 8 from _qlog_jobs.outcomes');
is($other->sql("$follow_ups; $held"), 'own', 'a subscriber finishes only its own flows, and raises no alarm');
like(($other->psql('postgres', 'set client_min_messages = warning; select qlog_finish_move()'))[2], qr/drop the subscription/, 'it cannot take over the others');
is($other->sql($follow_ups), 'own', 'so these stay held');
is(in_db('original', "select pg_sleep(1); $follow_ups"), "\ncontinue due empty hold", 'the publisher pushes them');

in_db('original', q{insert into flows select 'last', flow_open('after', '"last"')});
$other->poll_sql("select count(*) = 1 from flows where name = 'last'");
is($other->sql("$follow_ups; select count(*) from _qlog_jobs.outcomes"), "own\n7", 'the subscription goes on, and brings the expiry too');
$other->sql('drop subscription copy; select qlog_finish_move()');
is($other->sql($follow_ups), 'last own', 'after a switch-over, the subscriber finishes what was open');
$_->stop foreach $other, $node;

done_testing();
