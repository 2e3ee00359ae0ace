# A killed cluster of the last release opens whole. This is the sample that "make test" takes. The release's own test opens all its clusters.
use strict;
use warnings;

use QlogArchived;
use QlogHistory;
use Test::More;

QlogArchived::require_platform();
QlogArchived->new(QlogHistory::last_release())->opens_whole('flat-killed');

done_testing();
