# What release 1.0-173db48 has stored opens whole: stopped cleanly or killed, on a primary and on a standby, in every layout.
use strict;
use warnings;

use QlogArchived;
use Test::More;

QlogArchived::require_platform();
my $release = QlogArchived->new('1.0-173db48');

$release->clusters_open_whole;

done_testing();
