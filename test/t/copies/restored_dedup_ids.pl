# A dedup id is taken in a restored database exactly if it is taken in the dumped one.

use strict;
use warnings;

use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);

sub dump_of { return run_tool($node, 'pg_dump', @_)->{output} }
sub restore { my ($database, $script) = @_; return run_tool($node, qw(psql -Xq), $database, \$script)->{errors} }

sub copy_to
{
	my ($database, $script) = @_;

	$node->sql("create database $database");
	return restore($database, $script);
}

# Each queue gets one message with the dedup id 'k', and then has this history.
my $ack = 'select queue_pop(Q, auto_ack => true);';
my $reject = 'select queue_reject(lease_id) from queue_pop(Q);';
my $delete = 'delete from qlog_messages where queue = Q;';
my %histories = (
	acked => [ taken => $ack ],
	purged => [ taken => 'select queue_purge(Q);' ],
	letter_purged => [ taken => "$reject select queue_purge_dead(Q);" ],
	deleted => [ free => $delete ],
	letter_deleted => [ free => "$reject $delete" ],
	dead => [ taken => $reject ],
	redriven => [ taken => "$reject select queue_redrive(Q);" ],
	until_done => [ free => "select queue_set(Q, 'dedup_until', 'done'); $ack" ],
	beyond_window => [ free => "$ack select queue_set(Q, 'dedup_window', '1 us');" ],
	forgotten => [ free => "$ack select queue_set(Q, 'dedup_window', '1 us'); select pg_sleep(0.01); select queue_reset(Q, 'dedup_window');" ],
	acked_by_one => [ taken => "select queue_subscribe(Q, 'g', 'oldest'); $ack" ],
	dead_in_both => [ taken => "select queue_subscribe(Q, 'g', 'oldest'); $reject" . $reject =~ s/Q/Q, 1, 'g'/r ]);
my %expected = ((map { $_ => $histories{$_}[0] } keys %histories), rolled_back => 'free');

sub push_sql { return "select queue_push('$_[0]', '\"a payload\"', 'key', 'k')" }

# Returns whether a push with the dedup id would be stored, for each queue.
sub ids_in
{
	my ($database) = @_;
	my $stored = $node->safe_psql($database, join '', 'begin;', (map { push_sql($_) . " \\gset\n" } keys %expected),
		q{select queue from qlog_messages where state = 'uncommitted'; rollback});

	return { map { $_ => $stored =~ /^$_$/m ? 'free' : 'taken' } keys %expected };
}

new_database($node, 'shop');
$node->safe_psql('shop', push_sql($_) . "; $histories{$_}[1]" =~ s/\bQ\b/'$_'/gr) foreach sort keys %histories;
$node->safe_psql('shop', q{select queue_create('rolled_back'); begin; } . push_sql('rolled_back') . '; rollback');
is_deeply(ids_in('shop'), \%expected, 'the dumped database has these dedup ids');

my $dump = dump_of('shop');
is(copy_to('moved', $dump), '', 'the restore says nothing');
is_deeply(ids_in('moved'), \%expected, 'the restored database has the same');
is($node->safe_psql('moved', push_sql('acked')), $node->safe_psql('shop', push_sql('acked')), 'a duplicate returns the id of the first message');
is_deeply(contents_of($node, 'moved'), contents_of($node, 'shop'), 'no message is added');
is($node->safe_psql('moved', q{select queue_seek('acked', '', to_time => '2000-01-01') \gset
	select count(*) from queue_pop('acked')}), 0, 'a seek finds none either');
is_deeply([ grep { $_->{kind} eq 'dedup_id' && $_->{payload} ne '\N' } rows_of($dump) ], [], 'a finished message leaves its payload behind');

$node->kill9_everything;
$node->start;
is_deeply(ids_in('moved'), \%expected, 'they outlast a crash');
copy_to('again', dump_of(qw(--inserts moved)));
is_deeply(ids_in('again'), \%expected, 'and a second restore');

$node->safe_psql('again', 'delete from qlog_messages');
is_deeply(
	ids_in('again'),
	{ %expected, map { $_ => 'free' } qw(dead redriven dead_in_both) },
	'a delete frees a restored id unless a group has finished the message');

copy_to('staging', dump_of(WITHOUT_MESSAGES, 'shop'));
is_deeply(ids_in('staging'), { map { $_ => 'free' } keys %expected }, 'a dump without messages has no dedup ids');

# ---- A database whose messages are all finished

$node->safe_psql(new_database($node, 'idle'), join ';',
	(map { "select queue_push('pay', '0', dedup_id => '$_.' || n) from generate_series(1, 100) as n" } 1 .. 30),
	(q{select queue_pop('pay', 1000, auto_ack => true)}) x 3);

my $reader = begin_dump($node, 'idle');
my $filter = $reader->value(q{select f from pg_extension, unnest(extcondition) as f where f ~ 'qlog.dumped_messages'});
$reader->value("declare dumped cursor for select * from public.qlog_dumped_messages $filter");
my @fetched = @{ $reader->query('fetch 500 from dumped')->{rows} };
$node->safe_psql('idle', q{select queue_push('pay', '0', dedup_id => 'later'); select queue_pop('pay', auto_ack => true)});
push @fetched, @{ $reader->query('fetch all from dumped')->{rows} };
$reader->close;
my %seen = map { $_->[10] => 1 } grep { $_->[0] eq 'dedup_id' } @fetched;
is(keys(%seen) . ' ' . ($seen{later} // 0), '3000 0', 'a change during the read costs no dedup id, and adds none');

my @rows = rows_of(dump_of('idle'));
$node->safe_psql(new_database($node, 'busy'), q{select queue_push('pay', '1')});
like(restore('busy', copy_of(@rows)), qr/\A[^\n]*WARNING: .*dedup ids of queue "pay".*\nDETAIL: .*unfinished messages[^\n]*\n\z/,
	'dedup ids alone fail no restore');
is($node->safe_psql('busy', 'select payload from qlog_messages'), 1, 'and remove no message');

is(restore(new_database($node, 'masked'), copy_of(map { +{ %$_, dedup_id => '\N' } } @rows)), '', 'they may be masked');
like(restore('masked', copy_of(map { +{ %$_, message_id => '\N' } } @rows)), qr/lacks its "message_id"/, 'but each needs the id of its message');

$node->stop;
done_testing();
