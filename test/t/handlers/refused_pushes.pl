# A job loses no attempt while qlog refuses its push for lack of disk space. A job whose own files fill the disk still ends.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $db = QlogWire->to($node);

sub set_marks
{
	my ($high, $sqlstate) = @_;

	$node->append_conf('postgresql.conf', "qlog.disk_high_pct = $high\nqlog.disk_low_pct = " . ($high - 1));
	$node->reload;
	$node->wait_until(sub { ($node->sqlstate(q{select queue_push('mails', '0')}) // '') eq $sqlstate }, 'the marks to apply');
	return;
}

$node->sql(
	q{select queue_create(name, '{"retry_limit": 0}'), queue_push(name, '1')
	from unnest('{mails, job_in_call, job_at_commit, job_in_sql, job_hog}'::text[]) name;
	create table bills (n int);
	create function mail() returns trigger language plpgsql as $$ begin perform queue_push('mails', '1'); return null; end $$;
	create constraint trigger mail after insert on bills initially deferred for each row execute function mail();
	create function in_call(json) returns void language plpgsql as $$ begin perform queue_push('mails', '1'); end $$;
	create function at_commit(json) returns void language plpgsql as $$ begin insert into bills values (1); end $$;
	create function hog(json) returns void language plpgsql as $$ begin raise disk_full using message = 'could not write to file'; end $$});
set_marks(1, '53100');
my $refusal = $db->query(q{select queue_push('mails', '1')})->{message};
$node->sql("select handler_set('job_$_', '$_')") foreach qw(in_call at_commit hog);

# The 17th conflict would count.
$node->wait_until(
	sub {
		# A job whose push is refused waits for up to two seconds.
		$node->advance_clock('2 s')->run_duty('timer');

		my $lease = $db->value(q{select lease_id from queue_pop('job_in_sql')});

		$db->value("select queue_fail($lease, sqlstate => '53100', reason => 'DiskFull: $refusal')") if $lease;
		return $db->value(q{select bool_and(dead > 0 or popped > 17 and queue <> 'job_hog') from qlog_stat_queues where queue ~ '^job'}) eq 't';
	},
	'each job to die or to outlast its free conflicts');
is($node->sql('select queue from qlog_dead_letters'), 'job_hog', 'only the job with its own error dies');

set_marks(100, '');
$node->poll_sql(q{select sum(depth) = 0 from qlog_stat_queues where queue in ('job_in_call', 'job_at_commit')});
is($node->sql(q{select sum(acked) from qlog_stat_queues}), 2, 'the handlers finish once there is room');
$node->stop;

done_testing();
