# What the tests of stored definitions share: queues with every kind of definition, and ways to look at them.

package QlogStored;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

our @EXPORT = qw(define_queues definitions_of rows_match_ok moved_check complaints);

# Creates the extension and three queues in a database. The roles alice and "Bob B" must exist.
sub define_queues
{
	my ($node, $database, $version) = @_;

	$node->safe_psql($database, 'create extension qlog' . ($version ? " version '$version'" : ''));
	$node->safe_psql($database, q{
		select queue_create('mail', '{"retry_limit": 9, "lease": "1 h"}');
		select queue_subscribe('mail', 'audit'), queue_subscribe('mail', 'it''s');
		select queue_owner('mail', 'alice'), queue_grant('mail', 'Bob B', 'push'), queue_grant('mail', 'public', 'pop'), queue_revoke('mail', 'alice', 'pop');
		select queue_create('topic'), queue_subscribe('topic', 'only'), queue_unsubscribe('topic', ''), queue_pause('topic', 'pop');
		select queue_push('implicit', '0'), count(queue_push('mail', to_json(i))) from generate_series(1, 5) i});
	return;
}

# All that defines the queues of a database, read from the shared state.
sub definitions_of
{
	my ($node, $database) = @_;

	return $node->safe_psql($database, q{set client_min_messages = error;
		select queue, owner, options, (select array_agg(a::text order by a::text) from unnest(acl) a), paused,
			(select array_agg(consumer_group order by consumer_group) from qlog_stat_consumer_groups g where g.queue = q.queue)
		from qlog_queues q order by 1});
}

# The stored rows have the names, owners, options, pauses and groups that the state has. Only the view shows the default of retry_limit.
sub rows_match_ok
{
	my ($node, $database, $name) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	return is(
		$node->safe_psql($database, q{select queue, quote_ident(owner::text), '{"retry_limit": 12}' || options, paused, (select array_agg(g order by g) from unnest(consumer_groups) g)
			from qlog_dumped_queues order by 1}),
		$node->safe_psql($database, q{select queue, owner, options, paused,
			(select array_agg(consumer_group order by consumer_group) from qlog_stat_consumer_groups g where g.queue = q.queue)
			from qlog_queues q order by queue collate "C"}),
		$name);
}

# The row of qlog_check_setup() about moves.
sub moved_check
{
	my ($node, $database) = @_;

	return $node->safe_psql($database, q{select status, detail, hint from qlog_check_setup() where name = 'moved_queues'});
}

# Runs SQL, and returns its warnings and errors.
sub complaints
{
	my ($node, $database, $sql) = @_;

	return ($node->psql($database, $sql))[2];
}

1;
