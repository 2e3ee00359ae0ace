# pg_basebackup under load, pg_verifybackup, and a restore to a point (doc/operations/backup.md).

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogMove;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1, has_archiving => 1 }, conf => ["qlog.segment_size = '1MB'"]);
my $backups = $node->backup_dir;

# From PostgreSQL 18 on, a new cluster has checksums.
my $has_checksums = $node->sql('show data_checksums') eq 'on';
$node->stop;
system_or_bail('pg_checksums', '--disable', '--no-sync', '-D', $node->data_dir) if $has_checksums;
command_ok([ 'pg_checksums', '--enable', '--no-sync', '-D', $node->data_dir ], 'checksums can be enabled beside the files of qlog');
$node->start;
check_backup_tool(
	$node,
	backup => sub {
		command_ok([ 'pg_basebackup', '-d', $node->connstr, '--checkpoint=fast', '-D', "$backups/$_[0]" ], "backup $_[0]");
		command_ok([ 'pg_verifybackup', "$backups/$_[0]" ], 'pg_verifybackup agrees');
	},
	restore => sub {
		rmtree($node->data_dir);
		system_or_bail('cp', '-a', "$backups/2", $node->data_dir);
		$node->enable_restoring($node, 0);
		$node->append_conf('postgresql.conf', "recovery_target_name = '$_[0]'\nrecovery_target_action = promote");
	});

my $log = $node->log_dir(0) =~ s/^\Q@{[ $node->data_dir ]}\E/$backups\/1/r;
QlogNode::patch((glob "$log/*.qlog")[0], 100, 'damage');
command_fails_like([ 'pg_verifybackup', "$backups/1" ], qr/checksum mismatch for file "qlog/, 'pg_verifybackup finds damage in a log');
done_testing();
