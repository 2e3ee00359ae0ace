# What release 3.0 has stored opens whole: stopped cleanly or killed, on a primary and on a standby, in every
# layout. Its named waits, handlers and schedules work with today's library, before and after the update.
use strict;
use warnings;

use QlogArchived;
use QlogArchivedTests;
use Test::More;

QlogArchived::require_platform();
stored_clusters_ok(QlogArchived->new('3.0'));

done_testing();
