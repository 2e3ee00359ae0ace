# The failing jobs of the last release go on after a crash and an upgrade: those in line, and those that have lost attempts.
# Needs the last release

use strict;
use warnings;

use File::Basename 'dirname';
use QlogNode;
use Test::More;

plan skip_all => 'the last release is built from the git history' unless $ENV{TEST_RELEASED};

my $node = QlogNode->new('main');
my $rows = q{select queue, partition, payload, attempt, last_error from qlog_messages where queue in ('hooks', 'line') order by 1, 2, position};
my $first_hook = q{select state, attempt from qlog_messages where queue = 'hooks' and payload::text = '1'};

$node->init;
$node->{_install_path} = dirname($ENV{TEST_RELEASED});
$node->start;
$node->sql(q{
	create extension qlog;
	create procedure refuse(times int) language plpgsql as $$
	begin
		for i in 1 .. times loop
			update qlog_messages set visible_at = now() where queue = 'hooks' and state = 'retrying';
			perform queue_push('hooks', '0', 'up');
			commit;
			perform queue_pop('hooks', partition => 'up', auto_ack => true);
			commit;
			perform queue_back_off(lease_id, null, '1 h', 'HTTP 503', true) from queue_pop('hooks', partition => 'down');
			commit;
		end loop;
	end $$;
	create procedure conflict(times int) language plpgsql as $$
	begin
		for i in 1 .. times loop
			perform queue_fail(lease_id, null, '55P03', 'locked') from queue_pop('line');
			commit;
		end loop;
	end $$;
	select count(queue_push('hooks', to_json(n), 'down')) from generate_series(1, 3) n;
	select count(queue_push('line', to_json(n))) from generate_series(1, 600) n});
$node->sql('call refuse(19)');
$node->sql('call conflict(1000)');

my $refused = $node->sql($first_hook);
my $before = $node->sql($rows);

like($refused, qr/^retrying\|/, 'a key is refused');
is($node->sql(q{select count(*) > 400 from qlog_messages where queue = 'line' and last_error = 'locked'}), 't', 'and a line has formed');

# An answer is not synced by itself.
$node->sql('select qlog_checkpoint()');
$node->stop('immediate');
$node->{_install_path} = undef;
$node->start;
is($node->sql($rows), $before, 'each job has its attempts and its error');
is($node->sql(q{select count(*) from queue_pop('hooks', 9)}), 0, 'the refused key still waits');

$node->sql('call refuse(40)');
is($node->sql($first_hook), $refused, 'further refusals cost nothing');
$node->sql(q{select queue_end_back_off('hooks')});
is($node->sql(q{select string_agg(payload::text, ' ') from queue_pop('hooks', 9, auto_ack => true)}), '1 2 3', 'a mended receiver gets its jobs in order');
ok($node->poll_sql(q{do $$ begin perform queue_pop('line', 1000, auto_ack => true); end $$; select acked, dead from qlog_stat_queues where queue = 'line'}, '600|0'),
	'the line is done');

$node->stop;
done_testing();
