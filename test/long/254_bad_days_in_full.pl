# A healthy queue beside each kind of bad day in another database, with the default memory (QlogBadDay).
# QLOG_CASES selects days by a regular expression.

use strict;
use warnings;

use QlogBadDay;
use Test::More;

my $cases = $ENV{QLOG_CASES} // '.';

local $PostgreSQL::Test::Utils::timeout_default = 3600;

QlogBadDay::run(256, grep { /$cases/ } QlogBadDay::days());
done_testing();
