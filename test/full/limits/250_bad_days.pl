# A healthy queue beside another database's retries, leases, delayed messages and dedup ids, with the least state memory (QlogBadDay).

use strict;
use warnings;

use QlogBadDay;
use Test::More;

QlogBadDay::run(4, qw(outage no_answers reminders dedup_ids));
done_testing();
