# Whoever follows the usual recipe for logical replication is told that the messages stay behind. Nobody gets a finding in qlog_health for it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'wal_level = logical', 'max_wal_senders = 10', 'max_worker_processes = 20',
	"wal_retrieve_retry_interval = '50ms'", "search_path = 'public, qlog'" ]);
my $count = 0;

# The levels of the messages about queues that a statement sends.
sub said
{
	my ($database, $sql) = @_;
	my (undef, undef, $messages) = $node->psql($database, $sql, on_error_die => 1);

	return join ' ', $messages =~ /(NOTICE|WARNING): .*queues.*\nHINT: .*qlog_adopt/g;
}

sub check { return $node->safe_psql($_[0], q{select status from qlog_check_setup() where name = 'moved_queues'}) }

sub findings { return $node->safe_psql($_[0], 'select finding from qlog_health order by 1') }

# Follows the recipe for a database that is made by this SQL. Returns the subscriber's name, and what was said and is reported on both sides.
sub replicate
{
	my ($sql, $tables) = @_;
	my ($blue, $green) = map { $_ . ++$count } qw(blue green);
	my $dump = $node->basedir . "/$blue.dump";

	$node->sql("create database $blue; create database $green");
	$node->safe_psql($blue, "create table orders (id int primary key); $sql");
	my $findings = findings($blue);
	system_or_bail('pg_dump', '--schema-only', '--format=custom', '--file', $dump, $node->connstr($blue));
	system_or_bail('pg_restore', '--dbname', $node->connstr($green), $dump);

	my $on_blue = said($blue, "create publication move for $tables");
	$node->safe_psql($blue, "select pg_create_logical_replication_slot('$green', 'pgoutput')");
	my $on_green = said($green, "create subscription $green connection '" . $node->connstr($blue) =~ s/'//gr . "' publication move with (create_slot = false)");
	$node->wait_until(sub { $node->safe_psql($green, "select bool_and(srsubstate = 'r') from pg_subscription_rel") eq 't' }, 'the first copy');

	is(findings($_), $findings, "qlog_health has no new finding in $_") foreach $blue, $green;
	return ($green, "publisher: $on_blue, " . check($blue) . "; subscriber: $on_green, " . check($green));
}

foreach my $extension (qw(qlog qlog_own_schema))
{
	foreach my $tables ('all tables', 'table orders')
	{
		my ($green, $told) = replicate("create extension $extension cascade; select queue_create('q'), queue_push('q', '1')", $tables);

		is($told, 'publisher: NOTICE, ok; subscriber: NOTICE, warning', "both sides are told, with $extension and a publication for $tables");
		$node->safe_psql($green, "drop subscription $green");
		is($node->safe_psql($green, q{select status, detail from qlog_check_setup() where name = 'moved_queues'}),
			'ok|This database has no record of messages that a move has left behind.', 'without the subscription, the check claims only what it knows')
		  if $tables eq 'table orders';
	}
}

my ($green, $told) = replicate('create extension qlog', 'table orders');
is($told, 'publisher: , ok; subscriber: NOTICE, warning', 'a publisher without queues is told nothing, but its subscriber cannot know');
$node->safe_psql($green, q{select queue_create('own')});
is(check($green), 'ok', 'a subscriber with a queue of its own passes the check');

is(said($green, q{set check_function_bodies = off; select set_config('search_path', '', false); create publication restored}), '', 'a restore is told nothing');
is(said('postgres', q{create publication p; create subscription s connection '' publication p with (connect = false)}), '', 'nor is a database without qlog');

done_testing();
