# Unprivileged roles call every function of the extension with random values (QlogFuzz). No call may crash, hang, raise an internal
# error, show or change the queue "victim", or put a payload into the server log.
#
# QLOG_SEED chooses the values, and QLOG_CALLS the number of the tenant's calls of each function. QLOG_FUNCTIONS is a pattern that
# selects functions by name.

use strict;
use warnings;

use List::Util qw(shuffle);
use PostgreSQL::Test::Utils;
use QlogFuzz;
use QlogNode;
use QlogWire;
use QlogSize;
use Test::More;

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
my $rounds = $ENV{QLOG_CALLS} // sized(20, 40);
my $node = QlogNode->started('main', extension => 0,
	conf => [ 'fsync = off', 'log_statement = none', 'qlog.max_pop_wait = 1', 'qlog.preallocate = 0', "statement_timeout = '120s'" ]);

# The extension's schema is not in the search_path of the callers.
$node->sql(q{create schema q; create extension qlog schema q; grant usage on schema q to public;
	create role stranger login; create role tenant login; create role watcher login in role pg_monitor; create role deputy login;
	grant create on database postgres to tenant; grant execute on all routines in schema q to deputy;
	create table ledger (message_id uuid primary key); create table scratch (n int);
	create table private (like ledger including all); grant all on ledger, scratch to public});
my $admin = QlogWire->to($node);
my $fuzz = QlogFuzz->new($admin, 'qlog');
@{ $fuzz->{functions} } = grep { $_->{name} =~ ($ENV{QLOG_FUNCTIONS} // '.') } @{ $fuzz->{functions} };
my ($options) = ($node->psql('postgres', q{select q.queue_create('x', '{"?": 1}')}))[2] =~ /Valid options are: (.*)\./;
$fuzz->{options} = [ split /, /, $options ];

# The victim has a dead, a leased, a ready and a delayed message, and the attackers know all ids.
$fuzz->learn($node->sql(q{set search_path = q; select queue_create('victim', '{"trace_every": 1}');
	select queue_push('victim', '"topsecret"', headers => '{"topsecret": 1}') from generate_series(1, 3);
	select queue_push('victim', '"topsecret"', delay => '1 day');
	select queue_reject(lease_id) from queue_pop('victim');
	select lease_id from queue_pop('victim', lease => '1 day')}), 'known');
my $victim = q{select owner, options, acl, paused, partitions, ready, leased, delayed, dead, pushed, popped, acked, lease_id,
		leased_until > now() + '20 h', (select count(*) from q.qlog_stat_consumer_groups where queue = 'victim'), (select count(*) from private)
	from q.qlog_queues join q.qlog_stat_queues using (queue) join q.qlog_leases using (queue) where queue = 'victim'};
my $before = $node->sql($victim) or die 'the victim is not set up';
my (%outcomes, @faults);

sub text_of { return join ' ', grep { defined } $_[0]{message}, @{ $_[0]{notices} }, map { @$_ } @{ $_[0]{rows} } }

# Notes a result that must not happen. Only procedures are cancelled, because they may wait for a year.
sub judge
{
	my ($result, $sql, @values) = @_;
	my $state = $result->{error} // 'ok';
	my $text = text_of($result);

	# A handler names a function of the user's, which may well be missing.
	my $is_internal = $state =~ /^(XX|58)/ || ($state =~ /^(42883|42725)/ && $sql !~ /handler_/);

	push @faults, "$sql with (" . join(', ', map { substr($_ // 'NULL', 0, 200) } @values) . "): $state " . substr($text, 0, 200)
	  if $result->{closed} || $is_internal || ($state eq '57014' && $sql !~ /^call/) || $text =~ /topsecret|746f70736563726574/;
	die "seed $seed: the connection was lost by $faults[-1]" if $result->{closed};
	$fuzz->learn($text) if $sql =~ /queue_p(op|ush)/;
	return $state;
}

# Gives the tenant a working queue with a lease again.
sub replenish
{
	my ($session) = @_;

	judge($session->query($_), $_)
	  foreach (rand() < 0.3 ? q{select q.queue_drop('a', true)} : ()), q{select q.queue_push('a', '1') from generate_series(1, 5)},
	  q{select q.queue_subscribe('a', 'g'), q.queue_set('a', 'trace_every', '1')}, q{select q.queue_pop('a', 3)};
	return;
}

# Calls each function once, in random order. Some rounds are one transaction, with a savepoint for each call.
sub round
{
	my ($session, $hasty) = @_;
	my $block = rand() < 0.3;

	$session->value('begin') if $block;
	foreach my $function (shuffle @{ $fuzz->{functions} })
	{
		my $fire = $function->{returns} eq 'trigger' && rand() < 0.9;
		my ($sql, $types, @values) = $fire ? $fuzz->trigger($function) : $fuzz->call($function);

		$session->value('savepoint s') if $block;
		my $result = $fire ? $session->query($sql) : ($function->{kind} eq 'p' ? $hasty : $session)->execute($sql, $types, @values);
		$outcomes{ $function->{signature} }{ judge($result, $sql, @values) }++;
		$session->value('rollback to s') if $block && (rand() < 0.2 || $result->{error});
	}
	judge($session->query(pick(qw(commit commit rollback))), 'the end of the transaction') if $block;
	return;
}

# The deputy comes last. It may execute even the functions for superusers, so their arguments get fuzzed too.
srand $seed;
foreach my $role (qw(tenant stranger watcher deputy))
{
	my $session = QlogWire->to($node, user => $role);
	my $hasty = QlogWire->to($node, user => $role);

	$hasty->query(q{set statement_timeout = '20ms'});
	@faults = ();
	foreach (1 .. ($role eq 'tenant' ? $rounds : $rounds / 4))
	{
		replenish($session) if $role eq 'tenant';
		round($session, $hasty);
	}
	is(join("\n", splice @faults, 0, 8), '', "$role: no internal error and no leak (seed $seed)");
	is($node->sql($victim), $before, "$role: the victim is unchanged");
	$_->close foreach $session, $hasty;
}

# A fuzzer whose calls all fail early proves nothing.
my @never = grep { !$outcomes{$_}{ok} } sort keys %outcomes;
note scalar(keys %outcomes) . " functions; never successful: @never";
cmp_ok(scalar @never, '<', keys(%outcomes) / 5, 'at least four functions in five have also succeeded');

$node->kill9_everything;
$node->start;
is($node->sql($victim), $before, 'the logs of all this can be replayed');
$node->stop;
my @log = split /\n/, slurp_file($node->logfile);
is(join("\n", map { substr $_, 0, 200 } grep { /$QlogFuzz::mark|topsecret/ } @log), '', 'the server log has no payload');
is(join("\n", grep { /TRAP:|PANIC:|terminated by signal|\bleak\b|was not closed/ } @log), '', 'no process has crashed or leaked a resource');

done_testing();
