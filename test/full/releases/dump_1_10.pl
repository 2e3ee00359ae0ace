# A dump that release 1.10 has made restores whole: definitions, messages, pgmq's queues, outcomes, flows,
# steps, named waits, handlers and schedules.
use strict;
use warnings;

use QlogArchived;
use QlogArchivedTests;
use Test::More;

stored_dump_ok(QlogArchived->new('1.10'));

done_testing();
