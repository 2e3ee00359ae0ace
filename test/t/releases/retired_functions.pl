# The functions that older releases have declared with other defaults fail until the update, and name it. A job that meets that
# error loses no attempt.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'client_min_messages = error' ]);
my @since_2_0 = ('queue_ack(1)', 'queue_reject(1)', q{queue_purge_dead('q')});
my @since_3_0 = (
	q{queue_purge('q')}, q{queue_cancel_delayed('q')}, q{queue_seek('q', '', to_end => true)},
	q{queue_redrive('q')}, q{queue_redrive('q', only_group => true)}, q{queue_transaction('[]')});

sub refused_ok
{
	my ($version, @calls) = @_;

	like(($node->psql('postgres', "\\set VERBOSITY verbose\nselect $_"))[2], qr/42883: the extension "qlog" is outdated.*HINT: .* run ALTER EXTENSION qlog UPDATE\./s,
		"$version: $_ names the update") foreach @calls;
	return;
}

$node->sql(q{create extension qlog version '1.11'; select queue_push('q', '1')});
refused_ok('1.11', @since_2_0, @since_3_0);
$node->sql(q{alter extension qlog update to '2.0'});
refused_ok('2.0', @since_3_0);
is($node->sqlstate("select $_"), undef, "2.0: $_ works") foreach @since_2_0;
is($node->sql(q{select count(*) from queue_peek('q')}), 1, 'no call has removed the message');

# One failure would make a dead letter.
$node->sql(q{
	select queue_create(q, '{"retry_limit": 0}') from unnest('{handled, failed, nacked}'::text[]) q;
	create function purge() returns void language plpgsql as $$ begin perform queue_purge('q'); end $$;
	select handler_set('handled', 'purge');
	select queue_push(q, '1') from unnest('{handled, failed, nacked}'::text[]) q});
ok($node->poll_query_until('postgres', q{select held ~ 'ALTER EXTENSION qlog UPDATE' from qlog_handlers}), 'a handler is held, and names the update');

my $worker = QlogWire->to($node);
my $failure = $worker->query('select purge()');

$worker->value("select queue_fail(lease_id, null, '$failure->{error}', \$\$$failure->{message}\$\$) from queue_pop('failed')");
$worker->value("select queue_nack(lease_id, reason => \$\$$failure->{message}\$\$) from queue_pop('nacked')");
$node->sql($failure->{message} =~ /needs (.*)/);
is($worker->value("select attempt from queue_pop('$_', wait => '1 min')"), 1, "the job that was $_ has lost no attempt") foreach qw(failed nacked);
$worker->close;
ok($node->poll_query_until('postgres', q{select acked = 1 and dead = 0 from qlog_stat_queues where queue = 'handled'}), 'the handler goes on after the update');
is($node->sql(q{select count(*) from queue_peek('q')}), 0, 'and its purge has worked');
is($node->sqlstate("select $_"), undef, "$_ works after the update") foreach @since_2_0, @since_3_0;
$node->stop;

done_testing();
