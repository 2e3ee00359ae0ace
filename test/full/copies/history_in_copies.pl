# The history goes along with pg_rewind and pg_upgrade, and its damage does not stop a standby.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogLine;
use QlogNode;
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

my $dir = $old->qlog_dir . '/past';
QlogNode::patch($_, 0, 'damage' x 10) foreach glob "$dir/*";
chmod 0400, glob "$dir/*";
chmod 0500, $dir;
$old->start;
fail_with($standby, 'later');
ok($old->poll_sql(q{select dead = 3 from qlog_stat_queues where queue = 'q'}), 'a standby with a damaged and unwritable history follows');
like(($old->psql('postgres', $details))[2], qr/WARNING:  the history of this period may be incomplete/, 'and its searches warn');
$old->stop;
chmod 0700, $dir;

my $upgraded = new_cluster('upgraded');
$standby->stop;
is(upgrade($standby, $upgraded), '', 'pg_upgrade');
$upgraded->start;
is($upgraded->sql($details), 'shared, after the promotion, later', 'brings the history');
is($upgraded->sql(q{select string_agg(cause, ', ') from queue_history_gaps('q')}), 'crash', 'with only the gap of the promotion');

done_testing();
