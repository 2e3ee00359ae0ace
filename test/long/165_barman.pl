# Backups by Barman under load, streamed and by incremental rsync, and a restore of each (doc/operations/backup.md).
#
# Needs: barman rsync

use strict;
use warnings;

use File::Path qw(make_path rmtree);
use PostgreSQL::Test::Utils;
use QlogMove;
use QlogNode;
use Test::More;

foreach my $method ('postgres', 'local-rsync')
{
	my $dir = PostgreSQL::Test::Utils::tempdir_short();
	my @barman = ('barman', '-c', "$dir/conf");

	make_path("$dir/main/incoming");
	my $node = QlogNode->started($method, init => { allows_streaming => 1, extra => ['--data-checksums'] },
		conf => [ "qlog.segment_size = '1MB'", 'archive_mode = on', "archive_command = 'cp %p $dir/%f && mv $dir/%f $dir/main/incoming'" ]);
	append_to_file("$dir/conf", <<"END");
[barman]
barman_home = $dir
barman_user = @{[ scalar getpwuid $< ]}
log_file = $dir/log
check_timeout = 0

[main]
conninfo = @{[ $node->connstr('postgres') ]}
backup_method = $method
backup_options = concurrent_backup
reuse_backup = @{[ $method eq 'postgres' ? 'off' : 'link' ]}
immediate_checkpoint = true
archiver = on
END
	command_ok([ @barman, qw(switch-wal --force --archive --archive-timeout 180 main) ], "$method: WAL arrives");
	check_backup_tool(
		$node,
		backup => sub { command_ok([ @barman, qw(backup --wait main) ], "$method: backup $_[0]") },
		restore => sub {
			rmtree($node->data_dir);
			system_or_bail(@barman, qw(archive-wal main));
			command_ok([ @barman, 'recover', '--target-name', $_[0], qw(--target-action promote main latest), $node->data_dir ], "$method: recover");
		});
}
done_testing();
