# More leases end during one base backup than the state memory holds. test/long has the same with default settings.

use strict;
use warnings;

use QlogLongBackup;
use Test::More;

QlogLongBackup::run('leases', 45_000, 0, "qlog.state_memory = '4MB'", "qlog.checkpoint_timeout = '100ms'");
done_testing();
