# With default settings, QLOG_BACKUP_MESSAGES messages (20 million) are pushed, popped and acknowledged one by one during a
# base backup, and QLOG_BACKUP_KEYS new keys (a million) arrive during another. Each million messages need 4 GB of disk.

use strict;
use warnings;

use QlogLongBackup;
use Test::More;

my $messages = $ENV{QLOG_BACKUP_MESSAGES} // 20_000_000;
my $keys = $ENV{QLOG_BACKUP_KEYS} // 1_000_000;

# Redo of such a backup takes longer than pg_ctl waits by default.
local $ENV{PGCTLTIMEOUT} = local $PostgreSQL::Test::Utils::timeout_default = 7200;

QlogLongBackup::run('leases', $messages, 0) if $messages > 0;
QlogLongBackup::run('keys', 0, $keys) if $keys > 0;
done_testing();
