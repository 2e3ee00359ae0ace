# A dump that release 2.0 has made restores whole: definitions, messages, pgmq's queues, outcomes, flows,
# steps, named waits, handlers and schedules.
use strict;
use warnings;

use QlogArchived;
use QlogArchivedTests;
use Test::More;

stored_dump_ok(QlogArchived->new('2.0'));

done_testing();
