# The recipe for pg_cron in doc/howto/patterns.md. It waits up to a minute for a real tick.
# Needs: postgresql-VERSION-cron

use strict;
use warnings;

use QlogNode;
use QlogPage;
use Test::More;

my $page = 'doc/howto/patterns.md';
my ($settings) = page_blocks($page, 'ini');
my $node = QlogNode->started('main', extension => 0, conf => [ $settings->{code}, "qlog.max_pop_wait = '3min'" ]);

page_database($node, 'shop');
page_sql_ok($node, 'shop', $page, 'app');
$node->sql((page_blocks($page, 'plpgsql'))[0]{code});
is($node->sql('select username from cron.job'), 'app', 'the job runs as the ordinary role');
is($node->safe_psql('shop', q{
	select payload->>'job', push_tick('refresh', '1 min', (payload->>'tick')::timestamptz + '59 s') = message_id
	from qlog.queue_pop('ticks', partition => 'refresh', wait => '3 min')}),
	'refresh|t', 'pg_cron pushes a tick, and a second push within its minute is dropped');
$node->stop;

done_testing();
