# Each kind of straggler beside each kind of traffic: nothing grows with past traffic, on a primary and on its standby.

use strict;
use warnings;

use QlogAge;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

age_ok('own_logs', mixes => [ all_mixes() ], standby => 1);
age_ok('shared_logs', mixes => [ all_mixes() ], shards => 3, standby => 1);

done_testing();
