# One transaction may fill the whole ring of recent commits (pg/shared/commits.h). A later snapshot is in no doubt about it.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off' ]);
my $delete = q{with gone as (delete from qlog_messages where queue = 'last' returning 1) select count(*) from gone};

# Each message that is rescheduled in its place takes a slot, unless it adjoins the previous one.
$node->sql(q{select queue_create('q', '{"lease": "1 h"}'), queue_create('last');
	select count(queue_push('q', i::text)) from generate_series(1, 34000) i;
	select count(*) from generate_series(1, 4) k, queue_pop('q', 8500 + 0 * k)});
$node->sql(q{begin; update qlog_messages set visible_at = now() + '1 day' where queue = 'q' and position % 2 = 0;
	select count(queue_push('last', i::text, 'k' || i)) from generate_series(1, 500) i; commit});
is($node->sql("begin isolation level repeatable read; $delete; rollback"), 500, 'its messages can be deleted with one snapshot');
is($node->sql($delete), 500, 'and with a snapshot for each statement');
$node->stop;

done_testing();
