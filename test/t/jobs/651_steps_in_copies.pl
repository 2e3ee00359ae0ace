# A dump gives messages new ids. Their jobs are held until qlog_finish_move() has given them their steps and events again.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', "search_path = 'public, qlog'", 'client_min_messages = error',
	'wal_level = logical', 'max_wal_senders = 4' ]);
my $dir = PostgreSQL::Test::Utils::tempdir;

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
sub in_db { return $node->safe_psql(@_) }

# A worker gives each ready job back, and says with which records it would have resumed it.
my $look = 'select string_agg(look, \' \' order by look) from (select look(lease_id, message_id, payload) from queue_pop(\'long\', 9)) l';

# Two jobs have the same content. One of them waits for an event, and the other has not begun.
$node->sql('create database shop');
in_db('shop', q{create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog;
	select queue_create('long', '{"lease": "1 h"}');
	create foreign table long_copy (payload json, payload_bytes bytea, partition text, dedup_id text, headers json, deliver_at timestamptz)
	server queue_copy options (queue 'long');
	create function look(lease bigint, id uuid, payload json) returns text language plpgsql as $$
	declare records text;
	begin
		begin
			select string_agg(concat(name, '=', result), ',') into records from qlog.job_resume(lease, id);
			raise no_data_found;
		exception when no_data_found then null; when sqlstate 'QL004' then records := 'held';
		end;
		perform qlog.queue_release(lease, array[id]);
		return concat(payload, ':', records);
	end $$;
	create table waiting as select queue_push('long', '1') id;
	select job_step(lease_id, message_id, 'a', '10'), job_wait_for(lease_id, message_id, 'go') from queue_pop('long');
	select job_suspend(lease_id, id, 'go') from qlog_leases, waiting;
	select queue_push('long', '2', headers => '{"h": 1}', partition => 'key');
	select job_step(lease_id, message_id, 'a', '20') from queue_pop('long');
	select queue_release(lease_id) from qlog_leases;
	select job_send('long', queue_push('long', '3'), 'early', '30'), queue_push('long', '1'), queue_push('long', '2')});
my $resumed = '1: 2: 2:a=20 3:early=30';
my $send = q{select job_send('long', id, 'go', '11') from waiting};
is(in_db('shop', $look), $resumed, 'the original resumes its jobs');

command_ok([ qw(pg_dump -Fc -f), "$dir/dump", 'shop' ], 'a dump with messages');
my ($list) = run_command([ 'pg_restore', '-l', "$dir/dump" ]);

# A parallel restore commits these tables in any order. Here a worker and upkeep run after each of them.
# Through long_copy, the dump of an earlier release gives the messages new ids.
my @orders = ([qw(long_copy qlog_dumped_queues known_queues steps waiting)], [qw(waiting steps qlog_dumped_queues known_queues long_copy)]);
foreach my $n (0 .. $#orders)
{
	my $db = "restored_$n";
	my %seen;

	$node->sql("create database $db");
	system_or_bail('pg_restore', '--schema-only', '-d', $db, "$dir/dump");
	foreach my $table (@{ $orders[$n] })
	{
		append_to_file("$dir/$db.$table", join '', grep { /TABLE DATA \S+ $table / } split /^/, $list);
		system_or_bail('pg_restore', '--exit-on-error', '-L', "$dir/$db.$table", '-d', $db, "$dir/dump");
		in_db($db, foreign_rows($node, 'shop', $table)) if $table eq 'long_copy';
		in_db($db, 'call job_upkeep()');
		$seen{$_} = 1 foreach in_db($db, "$look where exists (select from qlog_queues)") =~ /:(\S*)/g;
	}
	is(join(' ', keys %seen), 'held', "each job is held during a restore of @{ $orders[$n] }");
	like(($node->psql($db, $send))[2], qr/is held.*qlog_finish_move/s, 'and so is an event');
	in_db($db, 'select qlog_finish_move(); call job_upkeep()');
	is(in_db($db, $look), $resumed, 'after the release, each job has its own records');
	is(in_db($db, "select state, last_step, waits_for from waiting, job_status('long', id)"), 'delayed|a|go', 'a job is still known by its old id');
}

# The second restore must keep the first id.
command_ok([ qw(pg_dump -Fc -f), "$dir/again", 'restored_0' ], 'a dump of the copy');
$node->sql('create database again');
system_or_bail('pg_restore', '-j2', '-d', 'again', "$dir/again");

# A subscriber gets the notes of its publisher's restore, but none of its messages.
$node->sql('create database subscriber');
system_or_bail('pg_restore', '--schema-only', '-d', 'subscriber', "$dir/again");
in_db('again', q{create publication everything for all tables; select pg_create_logical_replication_slot('copy', 'pgoutput')});
in_db('subscriber', "create subscription copy connection '" . $node->connstr('again') =~ s/'//gr . "' publication everything with (create_slot = false)");
$node->poll_query_until('subscriber', "select bool_and(srsubstate = 'r') from pg_subscription_rel") or die 'the subscriber does not catch up';
in_db('subscriber', q{select queue_push('long', '4')});
is(in_db('subscriber', $look), '4:', 'a subscriber does not hold its own jobs for a restore of its publisher');
in_db('subscriber', 'drop subscription copy');

in_db('again', 'select qlog_finish_move()');
foreach my $db ('restored_1', 'again')
{
	is(in_db($db, "$send; $look"), "sent\n1: 1:a=10,go=11 2: 2:a=20 3:early=30", "an event wakes the job in $db");
}
in_db('again', q{select queue_reject(lease_id, array[message_id]) from queue_pop('long', 9)});
is(in_db('again', "select job_restart('long', id) from waiting; $look"), "t\n1:", 'a restart takes the old id too');

# These copies have the records, but no messages.
command_ok([ qw(pg_dump -Fc -f), "$dir/bare", WITHOUT_MESSAGES, 'shop' ], 'a dump without messages');
$node->sql($_) foreach 'create database bare', 'create database imported', 'create database clone template shop';
system_or_bail('pg_restore', '-d', $_, "$dir/bare") foreach 'bare', 'imported';
foreach my $db ('bare', 'clone')
{
	in_db($db, q{select queue_push('long', '4'), queue_push('long', '3'); call job_upkeep()});
	is(in_db($db, $look), '3:held 4:', "in $db, only a job that looks like a copied one is held");
	like(($node->psql($db, q{set client_min_messages = warning; select queue_purge('long'); select qlog_finish_move()}))[2],
		qr/the steps of 3 jobs of queue "long" have found no message/, 'the release names the records without a message');
	is(in_db($db, 'call job_upkeep(); select count(*), (select count(distinct message_id) from _qlog_jobs.steps) from job_removals'), '2|2',
		'and upkeep keeps only those of the jobs that had begun');
}

# An import keeps the ids.
in_db('shop', "\\copy (select * from queue_export('long')) to '$dir/export'");
in_db('imported', "create table incoming of qlog_export_row;\n\\copy incoming from '$dir/export'\n" .
	  q{select queue_import('long', m, null) from incoming m order by ordinal; select qlog_finish_move(); call job_upkeep()});
is(in_db('imported', "$send; $look"), "sent\n1: 1:a=10,go=11 2: 2:a=20 3:early=30", 'imported jobs resume too');
$node->stop;

done_testing();
