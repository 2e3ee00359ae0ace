# Dead letters are bounded by the disk: far more of them than the state memory could describe, each with a key of its own.
# long/249_ten_million_letters.pl runs the same with the default settings.

use strict;
use warnings;

use QlogLetters;
use Test::More;

QlogLetters::bad_deploy(20_000, "qlog.state_memory = '4MB'");
done_testing();
