# Every call that empties a queue works while the state memory is as full as it gets: several queues have taken their
# shares one after the other, and small queues have taken the rest. A refused call leaves nothing behind.

use strict;
use warnings;

use QlogBadDay;
use QlogNode;
use Test::More;

# A checkpoint frees memory, so none is left to the clock.
my @conf = ("qlog.state_memory = '4MB'", "qlog.index_memory = '1MB'", 'qlog.shards = 4', "qlog.retention_naptime = '100ms'",
	"qlog.checkpoint_timeout = '1h'");
my $node = QlogNode->started('flood', conf => \@conf);

sub create_queues { return $node->sqlstate("do \$\$ begin for i in $_[0] .. $_[1] loop perform queue_create('f' || i); if i % 20 = 0 then commit; end if; end loop; end \$\$") }

# A flood of queues or groups stops while the existing queues can still work.
$node->sql(q{select count(queue_push('calm', '1')) from generate_series(1, 200)});
is(create_queues(1, 10000), '53200', 'a flood of queues is stopped');
is($node->sqlstate(q{select queue_subscribe('calm', 'late')}), '53200', 'and so are new groups');
is($node->sql(q{select count(*) from queue_pop('calm', 200)}), 200, 'an existing queue still gets a full batch');
is($node->sqlstate(q{select queue_seek('calm', '', to_end => true)}), undef, 'and can seek');
$node->stop;

$node = QlogNode->started('full', conf => \@conf);
is(create_queues(1, 1500), undef, 'small queues are created');
$node->sql('create sequence filler');

# Any queue may delay a few messages, whatever its share.
my $fill = q{do $$ declare q text; begin loop q := 'f' || nextval('filler'); exit when currval('filler') > 1500;
	perform queue_push(q, '1', delay => '1 day') from generate_series(1, 5); commit; end loop; end $$};

# Take whatever room there is.
sub fill_up
{
	my $made;

	do
	{
		$made = held('side_item');
		is($node->sqlstate($fill), '53200', 'no further message fits');
	} until ($made == held('side_item'));
	return;
}

sub held { return $node->sql("select objects from qlog_stat_memory, qlog_checkpoint() where kind = '$_[0]'") }

# Each of these queues has 200 retries, 200 leased messages, 200 delayed ones and 600 ready ones.
$node->sql('create table ids (queue text, n int, id uuid)');
foreach my $queue (qw(ack cancel purge seek drop))
{
	$node->sql(qq{insert into ids select '$queue', i, queue_push('$queue', '1') from generate_series(1, 1000) i;
		select count(queue_push('$queue', '1', delay => '1 day')) from generate_series(1, 200);
		select queue_nack(min(lease_id), retry_after => '1 h') from queue_pop('$queue', 200);
		select count(*) from generate_series(1, 2) i, queue_pop('$queue', 100 + 0 * i, lease => '1 h')});
}
$node->sql(q{select queue_create('hog' || i) from generate_series(1, 6) i; create role app; select queue_grant('hog1', 'app', 'push')});

my $delayed = held('side_item');
is($node->sqlstate(q{select count(queue_push('hog1', '1', delay => '1 day')) from generate_series(1, 50000)}),
	'53200', 'a transaction of many parts is refused');
ok($node->wait_until(sub { held('side_item') == $delayed }, 'its parts to be undone'), 'and leaves nothing behind');

is($node->sqlstate(QlogBadDay::batches(50_000, "queue_push('hog$_', '1', delay => '1 day')")), '53200', "hog $_ has its share") foreach 1 .. 6;
fill_up();

# In a state that was loaded anew, no kind of object has pages left over from earlier work.
$node->restart;
fill_up();

my @ways = (
	[ 'pause and limit', q{select from queue_pause('hog1', 'both'), queue_set('hog1', 'max_bytes', '1 MB'), queue_revoke('hog1', 'app', 'push');
		select count(*) from qlog_queues where options ->> 'max_bytes' is not null and queue = 'hog1'}, 1 ],
	[ 'plain push', q{select count(queue_push('hog2', '1')) from generate_series(1, 5000)}, 5000 ],
	[ 'pop', q{select count(*) > 0 from queue_pop('hog2', 100, auto_ack => true)}, 't' ],
	[ 'nack', q{select queue_nack(min(lease_id), retry_after => '1 h') from qlog_leases where queue = 'drop';
		select delayed from qlog_stat_queues where queue = 'drop'}, "100\n500" ],
	[ 'pop of retries', q{select queue_release(min(lease_id)) from qlog_leases where queue = 'ack';
		select count(*) from queue_pop('ack', 100, lease => '1 h')}, "100\n100" ],
	[ 'reject', q{select queue_reject(min(lease_id)) from qlog_leases where queue = 'drop'}, 100 ],
	[ 'cancel of ready messages', q{select count(*) from ids where case when queue = 'cancel' and n between 501 and 600 then queue_cancel(queue, id) end}, 100 ],
	[ 'cancel of retries', q{select count(*) from ids where case when queue = 'cancel' and n <= 200 and n % 2 = 0 then queue_cancel(queue, id) end}, 100 ],
	[ 'ack', q{select sum(queue_ack(lease_id)) from qlog_leases where queue = 'ack'}, 200 ],
	[ 'cancel of delayed messages', q{select queue_cancel_delayed('cancel')}, 200 ],
	[ 'purge', q{select queue_purge('purge')}, 800 ],
	[ 'seek in a partition', q{select from queue_seek('seek', '', '', to_position => 500); select ready from qlog_stat_queues where queue = 'seek'}, 500 ],
	[ 'seek', q{select from queue_seek('seek', '', to_end => true); select ready from qlog_stat_queues where queue = 'seek'}, 0 ],
	[ 'drop', q{select queue_drop('drop')}, 't' ]);

foreach (@ways)
{
	my ($name, $sql, $expected) = @$_;

	is(eval { $node->sql($sql) } // $@, $expected, $name);
	$node->sqlstate($fill);
}

$node->sql(q{select queue_drop('hog1')});
$node->wait_until(sub { held('queue') == $node->sql('select count(*) from qlog_queues') }, 'the dropped queues to leave the memory');
$node->sql('select qlog_checkpoint()');
is($node->sql(q{select count(*) from queue_pop('hog2', 500, auto_ack => true)}), 500, 'without the largest queue, batches are full again');
$node->stop;

done_testing();
