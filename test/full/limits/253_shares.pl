# Whoever fills the state memory pays: the queue that holds most is refused first and is named, whatever it holds. A start
# and a standby count the same. A few partitions that cannot sleep do not keep the memory from other uses.

use strict;
use warnings;

use QlogBadDay;
use QlogLine;
use Test::More;

my $x = QlogLine::primary('x', 'archive_mode = off', 'log_statement = none', "qlog.state_memory = '4MB'", "qlog.index_memory = '1MB'");

$x->sql(q{create role app; create database other; select queue_create(q), queue_grant(q, 'app', 'push') from unnest('{first,second,calm}'::text[]) q});
$x->safe_psql('other', 'create extension qlog');

sub error_of
{
	my ($node, $database, $sql) = @_;

	return ($node->psql($database, $sql))[2];
}

sub reminders { return QlogBadDay::batches(50_000, "queue_push('$_[0]', '1', delay => '1 day')") }
sub delayed { return $x->sql("select delayed from qlog_stat_queues where queue = '$_[0]'") }

# Waits until the workers have freed the entries, the refused parts and the dropped queues, which lessen every share.
sub at_rest
{
	my ($queues) = @_;

	$x->poll_sql("select sum(objects) = $queues from qlog_stat_memory where kind in ('queue', 'unsettled')");
	$x->sql('select qlog_checkpoint()');
	return;
}

# A full batch with a delay, a retry and new keys.
sub calm_works
{
	my ($when) = @_;

	is($x->sql(q{select count(queue_push('calm', '1', gen_random_uuid()::text)), count(queue_push('calm', '1', delay => '1 day')) from generate_series(1, 50);
		select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('calm', 50);
		select from queue_seek('calm', '', to_end => true); select queue_cancel_delayed('calm')}), "50|50\n50\n50", "$when: another queue works");
	return;
}

# Of 3.5 MB, the first queue gets 80% and the second 12%, at 96 bytes a message.
like(error_of($x, 'postgres', 'set role app;' . reminders('first')), qr/queue "first" has reached its share with \d+ kB\.$/m, 'the first queue is named');
at_rest(5);
like(error_of($x, 'postgres', 'set role app;' . reminders('second')),
	qr/queue "second" has reached its share with \d+ kB, as queue "first" holds \d+ kB/, 'the second is told who holds more');
ok(delayed('first') >= 28_000 && delayed('first') <= 31_000, 'the first has ' . delayed('first'));
ok(delayed('second') >= 4000 && delayed('second') <= 5000, 'the second has ' . delayed('second'));
like(error_of($x, 'other', reminders('third')), qr/queue "third" has .*, as a queue of database \d+ holds/, 'another database learns no name');
calm_works('three floods');
is($x->sql(q{select queue_create('fourth'), queue_subscribe('fourth', 'g'); select count(queue_push('fourth', '1')) from generate_series(1, 50);
	select count(*) from queue_pop('fourth', 50, 'g', auto_ack => true); select from queue_drop('fourth')}), "t|t\n50\n50", 'and a new queue does');
$x->safe_psql('other', "select queue_drop('third')");
at_rest(5);

# The size that an error names is enough.
my $more = q{select count(queue_push('first', '1', delay => '1 day')) from generate_series(1, 1000)};
my $holds = qr/would be enough for this; (queue "first" has reached its share with \d+ kB)/;
my ($enough, $share) = error_of($x, 'postgres', $more) =~ /(\d+) kB $holds/;

my ($roomy) = error_of($x, 'postgres', $more) =~ /HINT: .* (\d+)MB to have room to grow/;
like(error_of($x, 'postgres', $more), qr/Further pushes need more, even those of the same statement\..* memory is full\./,
	'the hint says that the size is enough only for the refused push');
is($roomy, int((2 * $enough + 1023) / 1024), 'the hint names twice that size');

my $y = QlogLine::standby('y', $x);
QlogLine::same($y, $x, 'a standby');
$y->promote;
is((error_of($y, 'postgres', $more) =~ $holds)[0], $share, 'a promoted standby counts the same');
$y->append_conf('postgresql.conf', "qlog.state_memory = '${enough}kB'");
$y->restart;
is($y->sql($more), 1000, "$enough kB are enough");
$y->stop;
$x->kill9_everything;
$x->start;
is((error_of($x, 'postgres', $more) =~ $holds)[0], $share, 'a start after a crash counts the same');

# The queue beyond its share can still be consumed, even beside a group of its own that never answers.
$x->sql(q{select queue_subscribe('first', 'stuck'); select count(queue_push('first', '1')) from generate_series(1, 5000)});
my $stuck = $x->sql(q{select count(*) from generate_series(1, 5) i, queue_pop('first', 1000 + 0 * i, 'stuck', lease => '1 h')});
ok($stuck > 0 && $stuck < 1000, "a group of the largest queue is held back, at $stuck messages");
is($x->sql(q{select count(*) from queue_pop('first', 50, auto_ack => true)}), 50, 'its other group is not');

# Cancelling every other message leaves gaps, which need only the privilege push.
like(error_of($x, 'postgres', q{set role app;
	create temp table ids as select n, queue_push('first', '1') id from generate_series(1, 4000) n;
	select count(queue_cancel('first', id)) from ids where n % 2 = 0}),
	qr/the queue has reached its share/, 'gaps count too');
calm_works('gaps');
$x->sql(q{select queue_drop('first'), queue_drop('second')});
$x->poll_sql("select objects = 0 from qlog_stat_memory where kind = 'side_item'");

# Keys have filled the memory, and one in a hundred has a retry.
$x->sql(QlogBadDay::batches(15_000, "queue_push('keys', '1', 'k' || i)"));
is($x->sql(q{select sum(queue_nack(lease_id, retry_after => '1 h')) from generate_series(0, 14999, 100) i, queue_pop('keys', partition => 'k' || i)}),
	150, 'scattered partitions stay resident');
like(error_of($x, 'postgres', reminders('calm')), qr/queue "calm" has reached its share/, 'delayed messages stop at their share');

# The pages that stay pinned depend on when the checkpoints came.
cmp_ok(delayed('calm'), '>=', 14_000, 'which is more than a third of the memory');
$x->stop;

done_testing();
