# The command of doc/operations/backup.md makes a backup that has the queues, and a server starts from it.

use strict;
use warnings;

use IPC::Run ();
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['fsync = off']);
my ($command) = page_blocks('doc/operations/backup.md', 'sh');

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
