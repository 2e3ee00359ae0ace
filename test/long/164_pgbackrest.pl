# A full and an incremental backup by pgBackRest under load, and a delta restore (doc/operations/backup.md).
#
# Needs: pgbackrest

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogMove;
use QlogNode;
use Test::More;

my $dir = PostgreSQL::Test::Utils::tempdir_short();
my @pgbackrest = ('pgbackrest', "--config=$dir/conf", '--stanza=main');
my $node = QlogNode->started('main', init => { allows_streaming => 1, extra => ['--data-checksums'] },
	conf => [ "qlog.segment_size = '1MB'", 'archive_mode = on', "archive_command = '@pgbackrest archive-push %p'" ]);

append_to_file("$dir/conf", <<"END");
[global]
repo1-path=$dir/repo
repo1-retention-full=2
repo1-bundle=y
compress-type=lz4
start-fast=y
log-path=$dir
lock-path=$dir
spool-path=$dir

[main]
pg1-path=@{[ $node->data_dir ]}
pg1-socket-path=@{[ $node->host ]}
pg1-port=@{[ $node->port ]}
END
command_ok([ @pgbackrest, 'stanza-create' ], 'stanza-create');
check_backup_tool(
	$node,
	backup => sub { command_ok([ @pgbackrest, $_[0] == 1 ? '--type=full' : '--type=incr', 'backup' ], "backup $_[0]") },
	restore => sub { command_ok([ @pgbackrest, '--delta', '--type=name', "--target=$_[0]", '--target-action=promote', 'restore' ], 'restore') });
done_testing();
