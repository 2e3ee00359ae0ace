# The cases of 230_twin_table.pl, on a server that took over in a switchover.

use strict;
use warnings;

use FindBin;

# The modules of PostgreSQL set themselves up only if they are loaded at compile time.
use QlogOperator;
use QlogTwin;

local $ENV{QLOG_ERA} = 'after';
defined do "$FindBin::Bin/230_twin_table.pl" or die $@ || $!;
