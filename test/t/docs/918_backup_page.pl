# The commands of doc/operations/backup.md make a dump and a backup that have the queues, and both can be restored.

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my ($dump, $staging, $finish, $command) = page_blocks('doc/operations/backup.md', 'sh');
my ($repeat) = page_blocks('doc/reference/dumps.md', 'sh');

$node->sql('create database shop');
$node->safe_psql('shop', q{create extension qlog_own_schema cascade; select qlog.queue_push('mail', '"dumped"')});
foreach my $block ($dump, $staging, $repeat, $finish)
{
	local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
	ok(IPC::Run::run([ 'sh', '-ec', $block->{code} ], '<', \undef, init => sub { chdir $node->backup_dir or die $! }), "$block->{place} runs");
	is($node->safe_psql('restored', 'select payload from qlog.qlog_messages'), '"dumped"', 'the restored database has the message once');
}

is($node->safe_psql('staging', 'select count(*), (select count(*) from qlog.qlog_messages) from qlog.qlog_queues'), '1|0', 'the copy for staging has the queue, but no message');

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
