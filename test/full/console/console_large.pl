# The console with the day of a large application, in Chromium: 300 queues, and no temporary file.
# A release run has 50,000 dead letters and 250,000 finished jobs. QLOG_SCREENSHOTS names a directory for pictures.
# Needs: chromium-headless-shell
# Needs from npm: pg@8 playwright-core@1.66
# Needs the console

use strict;
use warnings;

use QlogConsole;
use QlogNode;
use QlogSize;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'max_connections = 60' ]);

# The small run gets less memory too, so that it fails if the console relies on the server's work_mem.
local @ENV{qw(DEAD_LETTERS FINISHED_JOBS WORK_MEM)} = @{ sized([ 3000, 3000, '256kB' ], [ 50_000, 250_000, '4MB' ]) };

browser_tests_ok($node, 'large.js');
$node->stop;

done_testing();
