# More keys arrive during one base backup than the state memory holds. test/long has the same with default settings.

use strict;
use warnings;

use QlogLongBackup;
use Test::More;

QlogLongBackup::run('keys', 0, 30_000, "qlog.state_memory = '4MB'");
done_testing();
