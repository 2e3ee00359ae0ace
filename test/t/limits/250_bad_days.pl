# A healthy queue beside another database's retries, leases and delayed messages, with the least state memory (QlogBadDay).

use strict;
use warnings;

use QlogBadDay;
use Test::More;

QlogBadDay::run(4, qw(outage no_answers reminders));
done_testing();
