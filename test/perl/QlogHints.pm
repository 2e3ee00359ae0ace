# QlogHints: stages a finding of qlog_health, and follows its hint as an operator would.
#
# The server has a role for each privilege that a hint may name: "watcher" has only pg_monitor, and "popper" and
# "manager" have that privilege on each staged queue. The role "app" owns the queues, and is their producer.
# A second queue with messages in every state and a schedule stands by. No step of a hint may change it.

package QlogHints;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

our @EXPORT = qw(hints_server on_server as stage push_many produces_ok findings hint_of alert_of steps_of follow
  spares_other harmless states ended);
our @EXPORT_OK = qw($QUEUE);

# The settings of a server that has standbys.
our @PRIMARY = ('wal_level = replica', 'max_wal_senders = 4', 'wal_keep_size = 256MB',
	'wal_retrieve_retry_interval = 100ms');

# The staged queue, as an SQL literal. Its name needs quoting.
our $QUEUE = q{'o''q'};

# With these arguments, everything is late that has lasted at all.
my $AT_ONCE = q{idle => '0', behind => '0'};

my $node;

sub hints_server
{
	my (@conf) = @_;

	$node = QlogNode->started('main', conf => [ 'fsync = off', 'log_statement = none', 'jit = off', @conf ]);
	$node->sql(
		q{create role app login; create role watcher login in role pg_monitor; create role popper; create role manager;
		grant create on database postgres to app; create table orders (id int); grant all on orders to app});
	as('app',
		q{select queue_create('other', '{"lease": "1 day", "retry_delay": "1 h"}');
		select count(queue_push('other', to_json(n))), queue_push('other', '0', delay => '1 day') from generate_series(1, 5) n;
		select queue_nack(lease_id) from queue_pop('other');
		select queue_reject(lease_id) from queue_pop('other');
		select queue_pop('other');
		select schedule_set('other', 'far', '1000 days')});
	return $node;
}

# Runs code in which the functions of this module ask another server, such as a standby.
sub on_server
{
	my ($server, $code) = @_;
	my $main = $node;

	$node = $server;
	my $result = $code->();
	$node = $main;
	return $result;
}

sub as
{
	my ($role, $sql) = @_;

	return $node->sql("set role $role; $sql");
}

# Makes the staged queue anew, with these options in JSON.
sub stage
{
	my ($options) = @_;

	as('app',
		"select queue_drop($QUEUE, true); select queue_create($QUEUE, '${\ ($options // '{}')}');
		select queue_grant($QUEUE, 'popper', 'pop'), queue_grant($QUEUE, 'manager', 'manage')");
	return;
}

# Pushes the numbers from 1 to $count. $more has further arguments of the push, in which n is the number.
sub push_many
{
	my ($count, $more) = @_;
	my $arguments = join ', ', $QUEUE, 'to_json(n)', $more // ();

	return as('app', "select count(queue_push($arguments)) from generate_series(1, $count) n");
}

# Passes if the producer can commit a row and a message.
sub produces_ok
{
	my $work = "set role app; begin; insert into orders values (1); select queue_push($QUEUE, '0'); commit";
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return is($node->sqlstate($work), undef, "the producer's transaction commits");
}

# The codes of the staged queue's findings.
sub findings
{
	my ($arguments) = @_;

	return as('watcher',
		"select string_agg(distinct finding, ' ') from qlog_health(${\ ($arguments // $AT_ONCE)}) where queue = $QUEUE");
}

sub rows_of
{
	my ($finding, $arguments) = @_;

	return "from qlog_health(${\ ($arguments // $AT_ONCE)}) where finding = '$finding' and queue is distinct from 'other'";
}

# Waits for a finding of the staged queue or of the server, and returns its hint.
sub hint_of
{
	my ($finding, $arguments) = @_;
	my $hint;

	$node->wait_until(sub { ($hint = as('watcher', 'select hint ' . rows_of($finding, $arguments) . ' limit 1')) ne '' },
		"the finding $finding");
	return $hint;
}

# Passes once the finding is gone.
sub ended
{
	my ($finding, $how, $arguments) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return ok($node->poll_sql('select count(*) = 0 ' . rows_of($finding, $arguments)), "$finding ends $how");
}

# The description of an alert, as Prometheus words it for the staged queue and one of its groups.
sub alert_of
{
	my ($name, $group) = @_;
	my ($text) = slurp_file("$ENV{TEST_INPUTS}/doc/monitoring/alerts.yml") =~ /alert: $name\n.*?description: ([^\n]*)/s;

	$text =~ s/\{\{ \$labels\.consumer_group \| reReplaceAll "'" "''" \}\}/($group \/\/ '') =~ s{'}{''}gr/ge;
	return $text =~ s/'\{\{ \$labels\.queue \| reReplaceAll "'" "''" \}\}'/$QUEUE/gr;
}

# The statements in a text. A call counts if it has arguments, because the name alone only refers to the manual.
sub steps_of
{
	my ($text) = @_;

	return $1 if $text =~ /\b((?:SELECT|UPDATE|DELETE) .* = '[\w-]+')/;
	return map { "select $_" } $text =~ /\b(\w+\((?:'[^']*'|[^()'])+\))/g;
}

sub bystander
{
	return $node->sql(
		q{select state, message_id, attempt from qlog_messages where queue = 'other' order by message_id;
		select options, paused, acl from qlog_queues where queue = 'other';
		select consumer_group from qlog_stat_consumer_groups where queue = 'other';
		select xmin, * from qlog_stored_schedules where queue = 'other'});
}

# Runs the one statement of a hint as the role that the hint names, and returns its output. A mere monitor must not be able
# to run it, and the second queue must stay as it is.
sub follow
{
	my ($hint, $role) = @_;
	my @steps = steps_of($hint);
	my $before = bystander();
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	is(scalar @steps, 1, 'the hint has one statement') or diag $hint;
	is($node->sqlstate("set role watcher; $steps[0]"), '42501', "it needs more than pg_monitor: $steps[0]");

	my $output = as($role, $steps[0]);

	is(bystander(), $before, 'it leaves the other queue alone');
	return $output;
}

# Takes a step that a hint gives in words. The second queue must stay as it is.
sub spares_other
{
	my ($what, $step) = @_;
	my $before = bystander();
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$step->();
	return is(bystander(), $before, "$what leaves the other queue alone");
}

# Likewise, but the staged queue's messages must stay as they are too.
sub harmless
{
	my ($what, $step) = @_;
	my $messages = "select count(*), sum(hashtext(concat(consumer_group, message_id, state, attempt, payload)))
		from qlog_messages where queue = $QUEUE";
	my @before = (bystander(), $node->sql($messages));
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$step->();
	return is_deeply([ bystander(), $node->sql($messages) ], \@before, "$what leaves both queues alone");
}

# The messages of the staged queue by group and state, as in "ready 3, audit dead 1".
sub states
{
	return $node->sql(
		"select string_agg(concat_ws(' ', nullif(consumer_group, ''), state, n), ', ' order by consumer_group, state)
		from (select consumer_group, state, count(*) n from qlog_messages where queue = $QUEUE group by 1, 2) counts");
}

1;
