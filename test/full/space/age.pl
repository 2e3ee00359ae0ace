# Disk, memory, tables and the start grow only with what is still held, never with past traffic. long/age_of_all_mixes has the other mixes.

use strict;
use warnings;

use QlogAge;
use QlogNode;
use Test::More;

QlogNode::plain_layout();

age_ok('own_logs', mixes => [ 'dead letter, fixed keys', 'sleeping job, new keys' ], standby => 1);
age_ok('shared_log', mixes => [ 'delayed, fixed keys', 'unread key, no keys' ], shards => 1);

done_testing();
