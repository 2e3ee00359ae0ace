# A seek back fails with 55000 if it would remove a job or repeat a dead letter, unless it has force.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $db = QlogWire->to($node);

sub outcome { my $error = $db->query($_[0])->{error}; $db->query('rollback'); return $error // 'ok' }
sub seek_to { return outcome("select queue_seek('$_[0]', '', $_[1])") }
sub answer { return $db->value("select $_[1] from queue_pop('$_[0]', lease => '1 h')") }
sub jobs { return $db->value("select coalesce(string_agg(payload::text, ' ' order by payload::text), '') from qlog_messages where queue = '$_[0]'") }

# Makes a queue that keeps its finished messages, with the jobs 0 to 3. Returns a time between the pushes of 1 and 2.
sub fill
{
	my ($queue) = @_;

	$db->value("select queue_create('$queue', '{\"consumed_retention\": \"1 day\"}')");
	$db->value("select queue_push('$queue', '$_')") foreach 0, 1;
	my $time = $db->value('select clock_timestamp()');
	$db->value("select queue_push('$queue', '$_')") foreach 2, 3;
	return $time;
}

my $snooze = q{queue_release(lease_id, null, '1 day')};

fill('purged');
answer('purged', $snooze);
$db->value(q{select queue_purge('purged')});
is(seek_to('purged', $_), '55000', "a job that a purge has kept stops a seek with $_")
  foreach 'to_position => 0', q{'', 0}, q{to_time => now() - interval '1 h'}, 'to_position => 0, force => false';
is(jobs('purged'), '0', 'and stays');
is(seek_to('purged', q{partition => '', to_position => 0, force => true}), 'ok', 'force, as the hint has it');
is(jobs('purged'), '', 'removes it');

fill('together');
answer('together', $snooze);
is(outcome(q{begin; select queue_seek('together', '', to_position => 0), queue_purge('together'); commit}), '55000', 'a purge in the same transaction counts');
is(outcome(q{begin; savepoint s; select queue_seek('together', '', to_position => 0); rollback to s; select queue_purge('together'); commit}),
	'ok', 'a seek that was rolled back does not');

my $time = fill('older');
answer('older', $snooze);
answer('older', 'queue_ack(lease_id)') foreach 1 .. 3;
is(seek_to('older', $_), '55000', "a job before the target stops a seek back with $_") foreach 'to_position => 2', q{'', 2}, "to_time => '$time'";
is(seek_to('older', 'to_position => 0'), 'ok', 'but not one that delivers it again');
is(jobs('older'), '0 1 2 3', 'with all others');

$time = fill('forward');
answer('forward', $snooze);
answer('forward', q{queue_nack(lease_id, null, '1 h')});
is(seek_to('forward', 'to_position => 1') . ' ' . jobs('forward'), 'ok 1 2 3', 'a seek that repeats no finished job skips as it is told');
answer('forward', $snooze);
is(seek_to('forward', "to_time => '$time'") . ' ' . jobs('forward'), 'ok 2 3', 'also by time');
answer('forward', $snooze);
is(seek_to('forward', 'to_end => true') . ' ' . jobs('forward'), 'ok ', 'and to the end');

$time = fill('dead');
answer('dead', $_) foreach 'queue_ack(lease_id)', 'queue_reject(lease_id)', 'queue_ack(lease_id)';
is(seek_to('dead', $_), '55000', "a dead letter stops a seek with $_") foreach 'to_position => 0', q{'', 1};
is(outcome(q{begin; select queue_redrive('dead'), queue_seek('dead', '', to_position => 0); commit}), '55000', 'also if the transaction redrives it');
is(seek_to('dead', $_) . ' ' . jobs('dead'), 'ok 1 2 3', "an older letter does not stop one with $_") foreach 'to_position => 2', "to_time => '$time'";
my ($remove) = $db->query(q{select queue_seek('dead', '', to_position => 0)})->{fields}{H} =~ /(queue_purge_dead\(.*?\))/;
is(outcome("begin; select queue_seek('dead', '', to_position => 0); select $remove; commit") . ' ' . jobs('dead'), 'ok 0 1 2 3', 'the hint helps');

fill('only_copy');
answer('only_copy', 'queue_reject(lease_id)');
$db->value(q{select queue_purge('only_copy')});
is(seek_to('only_copy', 'to_position => 0') . ' ' . jobs('only_copy'), 'ok 0', 'a letter that is the only copy of its job stops no seek');

fill('forced');
answer('forced', 'queue_reject(lease_id)');
is(seek_to('forced', 'to_position => 0, force => true') . ' ' . jobs('forced'), 'ok 0 0 1 2 3', 'force keeps the letter and repeats its job');

# Another transaction's purge would remove the job that the seek makes ready.
my $purger = QlogWire->to($node);
$db->value(q{set deadlock_timeout = '20 ms'});
fill('raced');
$db->value(q{select queue_push('raced', '4', 'other')});
$db->value(q{select from queue_pop('raced', partition => '', lease => '1 h')});
foreach my $purge ('', q{, ''})
{
	$purger->value("begin; select queue_purge('raced'$purge)");
	is(seek_to('raced', $_), '55000', "an open purge('raced'$purge) stops a seek with $_") foreach 'to_position => 0', q{'', 0}, q{to_time => '2000-01-01'};
	is(seek_to('raced', q{'other', 0}), $purge ? 'ok' : '55000', 'and in another partition only if it includes that');
	$purger->value('rollback');
}
$db->value(q{begin; select queue_seek('raced', '', to_position => 0)});
$purger->value(q{begin; select queue_purge('raced')});
is(outcome('commit'), '55000', 'so does one that is called between the seek and its COMMIT');
$purger->value('commit');
is(jobs('raced'), '0', 'the leased job stays');

fill('awaited');
$db->value(q{set deadlock_timeout = '3 min'});
$purger->value(q{begin; savepoint s; select queue_purge('awaited')});
$db->send_query(q{select queue_seek('awaited', '', to_position => 2)});
$node->poll_sql(q{select count(*) = 1 from pg_stat_activity where query ~ '^select queue_seek' and backend_xid is not null}) or die 'no seek';
$purger->value('rollback to s');
is(($db->result->{error} // 'ok') . ' ' . jobs('awaited'), 'ok 2 3', 'a seek waits for a purge that ends soon');
$purger->value('commit');
$db->value('reset deadlock_timeout');

# The form with force must not make a call of the other one ambiguous, or be a way around its privileges.
is($db->execute('select queue_seek($1, $2, $3, $4)', [], 'older', '', '', 0)->{error}, undef, 'arguments without types find their function');
$db->value(q{create role manager; select queue_grant('forced', 'manager', 'manage');
	revoke execute on function queue_seek(text, text, text, bigint, timestamptz, boolean) from public; set role manager});
like($db->query(q{select queue_seek('forced', '', to_position => 0, force => true)})->{message}, qr/permission denied for function queue_seek/,
	'force needs the privilege on the form without it');

done_testing();
