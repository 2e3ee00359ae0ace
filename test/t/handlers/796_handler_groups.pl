# A handler's consumer group exists from the COMMIT that sets or releases the handler, so that messages wait for it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['client_min_messages = error']);

sub set_handler { return "select handler_set('$_[0]', 'note', '$_[1]', workers => 0);" }

sub groups_of
{
	my ($queue, $database) = @_;

	return $node->safe_psql($database // 'postgres',
		"select string_agg(consumer_group || ':' || lag, ' ' order by consumer_group) from qlog_stat_consumer_groups where queue = '$queue'");
}

$node->sql(q{
	create role reader login;
	create function note(payload json) returns void language sql as 'select'});

# In the transaction that creates the queue.
$node->sql(q{begin; select queue_create('new'), queue_push('new', '1');} . set_handler('new', 'kept') x 2
	  . 'savepoint s;' . set_handler('new', 'undone') . q{rollback to s; select queue_push('new', '2'); commit});
is(groups_of('new'), ':2 kept:2', 'the group commits with its queue and gets all messages, unless a savepoint undoes the handler');
$node->kill9_everything;
$node->start;
is(groups_of('new'), ':2 kept:2', 'it survives a crash');

$node->sql(q{select queue_push('replaced', '1')});
$node->sql(q{begin; select queue_drop('replaced');} . set_handler('replaced', 'again') . 'commit');
is(groups_of('replaced'), 'again:0', 'a handler whose queue replaces a dropped one gets its group too');

is($node->sqlstate(q{begin; set local qlog.auto_create = off; select queue_create('closed');} . set_handler('closed', 'g')),
	'42704', 'a role that may not create the group gets an error');
is($node->sqlstate(q{begin; select queue_create('full'); select handler_set('full', 'note', 'g' || i) from generate_series(1, 64) i}),
	'54000', 'the limit of groups holds');

# Beside a queue_unsubscribe, in both orders.
foreach my $case ([ 'unsubscribe', 'set', 1, ':0 g:0' ], [ 'set', 'unsubscribe', 0, ':0' ])
{
	my ($first, $second, $handlers, $groups) = @$case;
	my %sql = (set => set_handler($first, 'g'), unsubscribe => "select queue_unsubscribe('$first', 'g');");
	my ($one, $other) = map { QlogWire->to($node) } 1, 2;

	$node->sql("select queue_create('$first'), queue_subscribe('$first', 'g')");
	$one->query("begin; $sql{$first}");
	$other->send_query($sql{$second});
	$node->wait_until(sub { !$other->busy || $node->sql('select count(*) from pg_locks where not granted') }, 'the second call to wait or end');
	$one->query('commit');
	is($other->result->{error}, undef, "$second after $first succeeds");
	is($node->sql("select count(*) from qlog_handlers where queue = '$first'") . ' ' . groups_of($first), "$handlers $groups", 'no handler lacks its group');
	$_->close_and_wait foreach $one, $other;
}

# A clone has the groups of its template.
$node->sql('create database origin');
$node->safe_psql('origin', q{
	create extension qlog;
	create function note(payload json) returns void language sql as 'select';
	begin;
	select queue_create('q'), queue_subscribe('q', 'read'), queue_grant('q', 'reader', 'pop');} . set_handler('q', 'audit')
	  . 'set local role reader;' . set_handler('q', 'read') . 'commit');
$node->safe_psql('postgres', 'create database clone template origin');
$node->safe_psql('clone', q{select queue_push('q', '1')});
is(groups_of('q', 'clone'), ':1 audit:1 read:1', 'messages wait for the held handlers of a clone');

# A queue that exists before a restore keeps its definition, which lacks the groups.
my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';
system_or_bail('pg_dump', '-f', $dump, $node->connstr('origin'));
$node->sql('create database restored');
$node->safe_psql('restored', q{create extension qlog; select queue_create('q'), queue_grant('q', 'reader', 'pop'), queue_push('q', '1')});
$node->safe_psql('restored', slurp_file($dump));
is(groups_of('q', 'restored'), ':1', 'a restore leaves the queue alone');
my (undef, undef, $warnings) = $node->psql('restored', 'set client_min_messages = warning; select qlog_finish_move()');
is(groups_of('q', 'restored'), ':1 audit:1', 'the release of a handler creates its group, if its owner may');
like($warnings, qr/consumer group "read" of queue "q" does not exist/, 'otherwise it warns');

$node->stop;
done_testing();
