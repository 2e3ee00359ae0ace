# A statement that reads several rows of qlog_dumped_queues works although PostgreSQL rebuilds its cache of that table in between,
# as it does after an ANALYZE or a GRANT.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('stored', conf => [ 'autovacuum = off', 'fsync = off' ]);
my $other = QlogWire->to($node);

$node->sql(q{select queue_create('a'), queue_create('b'); create table results (value text)});

# Runs a query in a new session, after $before if that is given. Its first read of the table waits for the index,
# and meanwhile a GRANT commits. Returns the value that the query has committed.
sub disturbed
{
	my ($query, $before) = @_;
	my $session = QlogWire->to($node);

	$session->value($before) if $before;

	# The index stays where it is. This only locks it, without the table.
	$other->value('begin; alter index qlog_dumped_queues_pkey set tablespace pg_default; grant select on qlog_dumped_queues to public');
	$session->send_query("insert into results $query");
	$node->poll_sql("select count(*) = 1 from pg_locks where relation = 'qlog_dumped_queues_pkey'::regclass and not granted and pid = " . $session->pid);
	$other->value('commit');
	$session->result;
	return $node->sql('delete from results returning value');
}

is(disturbed(q{select string_agg(queue, ',' order by queue) from qlog_stat_queues}), 'a,b', 'the first listing of a session');
is(disturbed(q{select queue_push('c', '1') is not null}), 'true', 'a push that creates its queue');

# A session reads a queue's row at its first use. After that, only the commit reads it.
is(disturbed(q{select count(*) from queue_pause('a', 'both')}, q{select queue_push('a', '1')}), '1', 'the commit of a changed definition');
is($node->sql(q{select queue from qlog_dumped_queues where paused is not null}), 'a', 'which is stored');
$node->stop;

done_testing();
