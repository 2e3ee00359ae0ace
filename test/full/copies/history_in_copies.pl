# The history goes along with pg_rewind and pg_upgrade.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogUpgrade;
use Test::More;

my $details = q{select string_agg(detail, ', ') from queue_history('q')};

sub fail_with
{
	my ($node, $error) = @_;

	$node->sql("select queue_push('q', '1'); select queue_reject(lease_id, reason => '$error') from queue_pop('q')");
	$node->poll_sql('select buffered_bytes = 0 from qlog_stat_traces');
	return;
}

my $old = QlogLine::primary('old', 'archive_mode = off');
my $standby = QlogLine::standby('standby', $old);

fail_with($old, 'shared');
$standby->poll_sql($details, 'shared');
$standby->promote;
fail_with($old, 'of the lost timeline');
fail_with($standby, 'after the promotion');
$old->stop;
QlogLine::rewind($old, $standby);
ok($old->poll_sql($details, 'shared, after the promotion'), 'a rewound server has the history of its new primary, and no other');
$old->stop;

my $upgraded = new_cluster('upgraded');
$standby->stop;
is(upgrade($standby, $upgraded), '', 'pg_upgrade');
$upgraded->start;
is($upgraded->sql($details), 'shared, after the promotion', 'brings the history');
is($upgraded->sql(q{select string_agg(cause, ', ') from queue_history_gaps('q')}), 'crash', 'with only the gap of the promotion');

done_testing();
