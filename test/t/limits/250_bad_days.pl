# A healthy queue beside each kind of bad day in another database, with the least state memory (QlogBadDay).

use strict;
use warnings;

use QlogBadDay;
use Test::More;

QlogBadDay::run(4, grep { !/deploy|dedup/ } QlogBadDay::days());
done_testing();
