# PostgreSQL's timeouts during a wait and during a lease.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.max_pop_wait = '1h'", 'fsync = off' ]);
my $main = QlogWire->to($node);
my $has_transaction_timeout = $main->value('show server_version_num') >= 170000;

$main->value(q{select queue_create('q', '{"lease": "1 h"}'), pg_advisory_lock(1)});
foreach my $wait ("call queue_wait('q', '%s')", "perform queue_pop('q', wait => '%s')")
{
	my $client = QlogWire->to($node);
	my ($short, $long) = map { sprintf $wait, $_ } '100 ms', '1 h';

	is($client->query(qq{do \$\$ begin
		set idle_session_timeout = 10; set idle_in_transaction_session_timeout = 10; set lock_timeout = 10;
		$short; reset all; end \$\$})->{error}, undef, "$short outlasts the timeouts for idleness and locks");
	$client->query('set statement_timeout = 50');
	is($client->query("do \$\$ begin $long; end \$\$")->{error}, '57014', "statement_timeout ends $long");
	is($main->value('select waiting from qlog_stat_queues'), '0', 'the waiter is gone');
	is(QlogWire->to($node)->query("do \$\$ begin set transaction_timeout = 50; $long; end \$\$")->{error},
		'25P04', "transaction_timeout ends $long")
	  if $has_transaction_timeout;
}

foreach my $setting (qw(statement_timeout lock_timeout idle_in_transaction_session_timeout),
	$has_transaction_timeout ? 'transaction_timeout' : ())
{
	my $client = QlogWire->to($node);

	$main->value("select queue_push('q', '1')");
	is($client->value("begin; select attempt from queue_pop('q')"), '1', "$setting: a transaction pops");
	$client->query("set $setting = 50");
	$client->query('select pg_advisory_lock(1)') unless $setting =~ /idle/;
	is($main->value("select attempt from queue_pop('q', wait => '1 h', auto_ack => true)"), '1', "$setting: the message returns uncharged");
}

my $client = QlogWire->to($node);

$main->value("select queue_push('q', '1')");
my $lease = $client->value("select lease_id from queue_pop('q')");
$client->query('set idle_session_timeout = 10');
$node->poll_sql('select count(*) = 0 from pg_stat_activity where pid = ' . $client->pid);
is($main->value("select queue_ack($lease)"), '1', 'a committed lease outlives idle_session_timeout');
$node->stop;

done_testing();
