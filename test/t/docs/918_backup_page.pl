# The commands of doc/operations/backup.md make a dump and a backup that have the queues, and both can be restored.

use strict;
use warnings;

use IPC::Run ();
use QlogExactDump;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my ($dump, $finish, $staging, $repeat, $command) = page_blocks('doc/operations/backup.md', 'sh');

sub secrets_of { my ($database) = @_; return join ' ', sort(run_tool($node, 'pg_dump', $database)->{output} =~ /secret ([\w-]+)/g) }

$node->sql('create database shop');
$node->safe_psql('shop', q{create extension qlog_own_schema cascade; select qlog.queue_push('mail', '"dumped"')});

# Payloads also lie in a flow's follow-up, in results, in steps and in pgmq's archives.
$node->safe_psql(
	'shop', q{
	create extension qlog_jobs schema qlog; create extension pgmq;
	set search_path = qlog;
	select flow_push(flow, 'work', '"secret member"') from flow_open('work', '"secret follow-up"', 'continue') as flow;
	select job_step(lease_id, message_id, 'first', '"secret step"') from queue_pop('work');
	select queue_push('work', '"secret finished"');
	select job_ack(lease_id, message_id, '"secret result"') from queue_pop('work');
	select pgmq.create('theirs'); select pgmq.send_batch('theirs', array['"secret archived"', '"secret sent"']::jsonb[]);
	select pgmq.archive('theirs', 1)});
foreach my $block ($dump, $staging, $repeat, $finish)
{
	local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
	ok(IPC::Run::run([ 'sh', '-ec', $block->{code} ], '<', \undef, init => sub { chdir $node->backup_dir or die $! }), "$block->{place} runs");
	is($node->safe_psql('restored', q{select payload from qlog.qlog_messages where queue = 'mail'}), '"dumped"', 'the restored database has the message once');
}

is($node->safe_psql('staging', 'select count(*), (select count(*) from qlog.qlog_messages) from qlog.qlog_queues'), '3|0', 'the copy for staging has the queues, but no message');
is(secrets_of('restored'), 'archived follow-up member result sent step', 'a whole copy has payloads in all those places');
is(secrets_of('staging'), '', 'the copy for staging has none');
is( $node->safe_psql(
		'staging', q{
		set search_path = qlog;
		select from qlog_finish_move(), queue_push('work', '1');
		select count(job_ack(lease_id, message_id, '"own"')) from queue_pop('work');
		call job_upkeep();
		select count(*) from qlog_messages}) =~ s/^\s+//r,
	"1\n0", 'it runs its own jobs, and no follow-up of production');

$node->sql(q{create role copier login replication; select queue_push('mail', '"hello"')});
{
	local @ENV{qw(PGHOST PGPORT PGUSER)} = ($node->host, $node->port, 'copier');
	ok(IPC::Run::run([ 'sh', '-ec', $command->{code} ], '<', \undef, init => sub { chdir $node->backup_dir or die $! }), "$command->{place} runs");
}
$node->stop;

my $restored = QlogNode->new('restored');
$restored->init_from_backup($node, 'backup');
$restored->start;
is($restored->sql(q{select payload from queue_pop('mail')}), '"hello"', 'the restored server has the message');
$restored->stop;

done_testing();
