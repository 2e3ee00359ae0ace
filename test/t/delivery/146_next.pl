# CALL queue_next while it sleeps: its ack has committed, it holds nothing, and no end of the wait undoes the ack.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ["qlog.checkpoint_timeout = '1min'"]);
my $main = QlogWire->to($node);

$main->value(q{create role workers; create role worker login in role workers;
	alter role worker set default_transaction_isolation = 'repeatable read'});

sub counts { return $main->value("select concat_ws(' ', ready, leased, waiting) from qlog_stat_queues where queue = 'q'") }

# Makes a new queue, and returns a session that has passed a lease to queue_next and now sleeps in it.
sub sleeper
{
	my $client = QlogWire->to($node, user => 'worker');

	$main->value("select $_") foreach "queue_drop('q', true)", "queue_push('q', '1', 'p')", "queue_grant('q', 'workers', 'pop')";
	$client->{lease} = $client->value("call queue_next('q', lease => '1 h')");
	$client->send_execute(sql => q{call queue_next($1, $2, partition => $3, wait => '1 h')}, values => [ 'q', $client->{lease}, 'p' ], sync => 1);
	$node->wait_until(sub { counts() =~ / 1$/ && $main->value("select wait_event_type = 'Extension' is true from pg_stat_activity where pid = " . $client->pid) eq 't' },
		'the call to sleep');
	return $client;
}

my $client = sleeper();
my $pid = $client->pid;

is(counts(), '0 0 1', 'the lease has ended before the sleep');
is($main->value("select num_nonnulls(backend_xid, backend_xmin) from pg_stat_activity where pid = $pid"), 0, 'it holds no snapshot');
is($main->value("select count(*) from pg_locks where pid = $pid and locktype <> 'virtualxid'"), 0, 'and no lock');
$main->value("select queue_set('q', 'lease', '5 h')");
$main->value("select queue_push('q', '2', 'p')");
like("@{ $client->result->{rows}[0] }", qr/^\d+ 1 \[\{.*"payload":2,/, 'a push to the same ordered partition wakes it');
is($main->value("select leased_until > now() + '4 h' from qlog_leases"), 't', 'the new lease follows the current options');

$client = sleeper();
$main->value('select pg_cancel_backend(' . $client->pid . ')');
is($client->result->{error} . ' ' . counts(), '57014 0 0 0', 'a cancel leaves the ack in force');

sleeper()->abandon;
$node->wait_until(sub { counts() eq '0 0 0' }, 'the lost client to be noticed');

foreach my $revoke ("select queue_revoke('q', 'workers', 'pop')", 'revoke workers from worker')
{
	$client = sleeper();
	$main->value($revoke);
	$main->value("select queue_push('q', '2', 'p')");
	is($client->result->{error} . ' ' . counts(), '42501 1 0 0', "no message is delivered after $revoke");
}
$main->value('grant workers to worker');

$client = sleeper();
$main->value("select queue_drop('q')");
is($client->result->{message}, 'queue "q" was dropped', 'a drop ends the wait');

$client = sleeper();
$node->kill9_everything;
$node->start;
$main = QlogWire->to($node);
is(counts(), '0 0 0', 'the ack survives a crash during the sleep');
is($node->sql("call queue_next('q', $client->{lease}, wait => '0')"), '|1|[]', 'and the call can be repeated');
$node->stop;

done_testing();
