# No order of events makes a statement hang, or loses or doubles a message. QlogPauses has the method.

use strict;
use warnings;

use QlogPauses;
use Test::More;

my $work = QlogPauses->new;

$work->round foreach 1 .. $ENV{QLOG_ROUNDS} // 25;
$work->lock_order_ok;
$work->messages_ok;
$work->node->stop;

done_testing();
