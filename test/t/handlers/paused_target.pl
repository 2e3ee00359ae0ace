# A job that pushes to a paused queue loses no attempt, in a handler and in plain SQL.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql(q{
	create sequence calls;
	create table orders (id int);
	create function notify() returns trigger language plpgsql as $$ begin perform queue_push('mail', '1'); return null; end $$;
	create constraint trigger at_commit after insert on orders initially deferred for each row execute function notify();
	create function direct(payload jsonb) returns uuid language sql as $$ select nextval('calls'); select queue_push('mail', payload) $$;
	create function deferred(payload jsonb) returns void language sql as $$ select nextval('calls'); insert into orders values (1) $$;
	create procedure use_up_free_failures(queue text) language plpgsql as $$
	begin
		for i in 1 .. 16 loop
			begin
				perform queue_pop(queue);
				raise serialization_failure;
			exception when serialization_failure then
			end;
		end loop;
	end $$;
	select queue_create('mail')});

my $error = ($node->psql('postgres', q{select queue_pause('mail')}))[2];
like($error, qr/needs the argument "side".*HINT:  Pass 'pop'/s, 'a pause needs its side');
is($node->sql(q{select from queue_pause('mail', 'pop'); select queue_push('mail', '1') is not null}) =~ s/\s//gr, 't', 'with that of the hint, pushes go on');

sub job { my ($queue) = @_; return $node->sql(qq{select queue_create('$queue', '{"retry_limit": 0}'), queue_push('$queue', '1')}) }
sub attempt { my ($queue) = @_; return $node->sql("select attempt from qlog_messages where queue = '$queue' and state <> 'dead'") }

foreach my $handler (qw(direct deferred))
{
	job($handler);
	$node->sql("call use_up_free_failures('$handler'); select queue_pause('mail', 'push'), setval('calls', 1)");
	$node->sql("select handler_set('$handler', '$handler')");
	$node->poll_sql("select last_value > 2 or dead > 0 from calls, qlog_stat_queues where queue = '$handler'");
	$node->sql(q{select queue_resume('mail')});
	$node->poll_sql("select acked + dead = 1 from qlog_stat_queues where queue = '$handler'");
	is($node->sql("select acked, dead from qlog_stat_queues where queue = '$handler'"), '1|0', "the handler $handler waits for the end of the pause");
}

$node->sql(q{select queue_pause('mail', 'push')});
job($_) foreach qw(failed rolled_back other);
$node->sql(q{select queue_fail(lease_id, null, '55000', 'queue "mail" is paused') from queue_pop('failed')});
is(attempt('failed'), 0, 'queue_fail counts no attempt');
is($node->sqlstate(q{select queue_push('mail', payload) from queue_pop('rolled_back')}), '55000', 'a statement that pops and pushes fails');
is(attempt('rolled_back'), 0, 'and its rollback counts none');
$node->sql(q{select queue_fail(lease_id, null, '55000', 'currval is not yet defined') from queue_pop('other')});
ok($node->poll_sql(q{select dead = 1 from qlog_stat_queues where queue = 'other'}), 'another error with that SQLSTATE counts');

done_testing();
