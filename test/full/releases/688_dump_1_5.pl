# A dump that release 1.5 has made restores whole: definitions, messages, pgmq's queues, outcomes, flows,
# steps, handlers and schedules.
use strict;
use warnings;

use QlogArchived;
use QlogArchivedTests;
use Test::More;

stored_dump_ok(QlogArchived->new('1.5'));

done_testing();
