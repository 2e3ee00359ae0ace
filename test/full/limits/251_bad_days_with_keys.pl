# A healthy queue beside another database's many keys and dead letters, with the least state memory (QlogBadDay).

use strict;
use warnings;

use QlogBadDay;
use Test::More;

QlogBadDay::run(4, qw(deploy keys keyed_outage forgotten_group));
done_testing();
