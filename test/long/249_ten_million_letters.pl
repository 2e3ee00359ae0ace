# 10,000,000 keyed dead letters (QLOG_LETTERS) with the default memory. The full size needs about 25 GB of disk.

use strict;
use warnings;

use QlogLetters;
use Test::More;

$PostgreSQL::Test::Utils::timeout_default = 3600;
QlogLetters::bad_deploy($ENV{QLOG_LETTERS} || 10_000_000, "qlog.recovery_wait = '1h'", 'log_statement = none', 'max_wal_size = 2GB');
done_testing();
