# A message meets the handler and the function that its own transaction has committed.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main');
my $go_on = $node->data_dir . '/pgsql_tmp.qlog_go_on';

sub define
{
	my ($name, $version) = @_;

	return qq{create or replace function $name(payload text) returns void language plpgsql as
		\$\$begin insert into seen values (payload, '$version'); end\$\$;};
}

# Commit a change with a push, and stop until the handler has got the message. Returns the versions that have handled it.
sub migrate
{
	my ($queue, $change) = @_;
	my $versions = qq{select string_agg(version, ',') from seen where payload = '"$queue"'};

	# The first message lets a process cache the old function.
	$node->sql(define($queue, 'old') . "select handler_set('$queue', '$queue')");
	$node->sql("select queue_push('$queue', '0')");
	$node->poll_sql("select done from qlog_handlers where queue = '$queue'", 1) or die 'the first message was not handled';

	my $session = $node->stop_at('before-invalidations', qq{$change; select queue_push('$queue', '"$queue"')});

	# A process that has started only now knows of the change. Then it may find that the handler is gone.
	$node->poll_sql(
		qq{select ($versions) is not null
			or exists (select from pg_stat_activity where backend_type = 'qlog handler' and wait_event = 'transactionid')
			or not exists (select from pg_stat_activity where backend_type = 'qlog handler')}, 't') or die 'the handler did not react';
	PostgreSQL::Test::Utils::append_to_file($go_on, '');
	$session->finish;
	unlink $go_on;
	$node->poll_sql(qq{select count(*) from qlog_messages where queue = '$queue' and ($versions) is null and queue in (select queue from qlog_handlers)}, 0)
	  or die 'the message was not handled';
	return $node->sql($versions);
}

$node->sql('create table seen (payload text, version text);' . define('second', 'new'));
is(migrate('switched', q{select handler_set('switched', 'second')}), 'new', 'handler_set');
is(migrate('replaced', define('replaced', 'new')), 'new', 'CREATE OR REPLACE FUNCTION');
is(migrate('removed', q{select handler_set('removed', 'second'); drop function removed}), 'new', 'handler_set and DROP FUNCTION');
is($node->sql('select sum(failed) from qlog_handlers'), 0, 'no job has failed');
migrate('dropped', q{select handler_drop('dropped')});
ok($node->poll_sql(q{select count(*) from pg_stat_activity where backend_type = 'qlog handler' and state = 'active'}, 0), 'the transaction ends');
is($node->sql(q{select payload, attempt from queue_pop('dropped')}), '"dropped"|1', 'after handler_drop the message stays, and has lost no attempt');
$node->stop;

done_testing();
