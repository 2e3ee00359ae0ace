# Gaps among dead letters count against their queue's share, and cost neither a purge nor a walk more than a short hold.

use strict;
use warnings;

use List::Util qw(max sum0);
use QlogNode;
use Test::More;

my $node = QlogNode->started('small', conf => [ "qlog.state_memory = '4MB'", "qlog.retention_naptime = '100ms'" ]);
my $letters = 16_000;

sub ids { return "array(select id from letters where $_[0])" }
sub holds { my ($caller, $column, @holds) = @_; return map { $_->{$column} } grep { $_->{caller} =~ $caller } @holds }

$node->sql(qq{select queue_create('healthy'), queue_create('q');
	select count(queue_push('q', i::text)) from generate_series(1, $letters) i;
	do \$\$ declare l int8; begin loop select min(lease_id) into l from queue_pop('q', 1000);
	exit when l is null; perform queue_reject(l); commit; end loop; end \$\$;
	create table letters as select payload::text::int as n, message_id as id from qlog_dead_letters});

is($node->sql(q{begin; select sum(queue_purge_dead('q', '', array[id])) from (select id from letters where n between 5 and 44 order by n desc) l;
	savepoint s; select queue_redrive('q', '', 10); rollback to s; select queue_redrive('q', '', 2);
	select string_agg(payload::text, ' ') from (select payload from qlog_dead_letters limit 3) l;
	select queue_purge_dead('q'); select count(*) from qlog_dead_letters; rollback}),
	join("\n", 40, 10, 2, '3 4 45', $letters - 42, 0), 'a transaction knows what it has taken, in any order and across a savepoint');

# The queue takes its share, and then what each kind may have beyond it.
1 until defined $node->sqlstate("select count(queue_push('q', '1', delay => '1 day')) from generate_series(1, 2000)");

# The room of the refused parts must not come back between the two refusals below.
$node->poll_sql(q{select objects = 0 from qlog_stat_memory where kind = 'unsettled'});
$node->sql('select qlog_checkpoint()');
my ($gaps, $err) = (0, '');
while ($err eq '' && 2 * $gaps < $letters)
{
	(undef, undef, $err) = $node->psql('postgres', "select queue_purge_dead('q', '', " . ids("n % 2 = 0 and n > 2 * $gaps and n <= 2 * $gaps + 800") . ')');
	$gaps += 400 if $err eq '';
}
like($err, qr/could not remove dead letters ahead of older ones.*queue "q" has reached its share/s, 'gaps are refused at the share');
cmp_ok($gaps, '>=', 1200, 'but not the first ones');
is($node->sqlstate("select count(*) from queue_delete('q', " . ids("n % 2 = 0 and n between 2 * $gaps + 1 and 2 * $gaps + 1600") . ')'), '53200', 'queue_delete makes no more either');
is($node->sql(q{select count(queue_push('healthy', '1', delay => '1 day')) from generate_series(1, 500)}), 500, 'another queue has room');
is($node->sql("select queue_purge_dead('q', '', " . ids('n = 101') . ')'), 1, 'a gap can be widened');
is($node->sql(q{begin; select queue_redrive('q', '', 1); select queue_redrive('q', '', 1); commit}), "1\n1", 'the oldest can be redriven');

my $left = $letters - $gaps - 3;
$node->lock_holds;
is($node->sql(q{begin; select queue_redrive('q', '', 1000); select count(*) from qlog_dead_letters; rollback}), "1000\n" . ($left - 1000), 'a walk passes taken runs');
my @steps = holds(qr/dead_next_letters/, 'steps', $node->lock_holds);
ok(@steps && max(@steps) < 5000, "in short holds (@steps)");

is($node->sql(q{begin; select queue_redrive('q', '', 2); select queue_purge_dead('q'); commit}), "2\n" . ($left - 2), 'all can be purged');
is(sum0(holds(qr/stage_letters/, 'holds', $node->lock_holds)), 3, 'as one range beside the two that were redriven');
my $rest = q{select (select dead from qlog_stat_queues where queue = 'q'), (select count(*) from qlog_dead_letters), sum(objects) < 50
	from qlog_stat_memory where kind = 'pending'};
ok($node->poll_sql($rest, '0|0|t'), 'and the gaps are freed');
$node->kill9_everything;
$node->start;
ok($node->poll_sql($rest, '0|0|t'), 'also after a crash');
$node->stop;
done_testing();
