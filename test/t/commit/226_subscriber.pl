# A subscriber's trigger turns replicated rows into messages and stores no row. Over a crash of the subscriber each row
# becomes exactly one message, with and without replication of the queue.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $publisher = QlogNode->started('publisher', init => { allows_streaming => 'logical' });
my $subscriber = QlogNode->started(
	'subscriber',
	conf => [ "qlog.checkpoint_timeout = '1h'", "wal_retrieve_retry_interval = '100ms'", "wal_receiver_status_interval = '1s'" ]);

$publisher->sql('create table outbox (id int primary key); create publication p for table outbox');
$subscriber->sql(
	q{create table outbox (id int primary key);
	create function forward() returns trigger language plpgsql as
		$$ begin perform public.queue_push(case when new.id < 0 then 'none' else 'wal' end, abs(new.id)::text); return null; end $$;
	create trigger forward before insert on outbox for each row execute function forward();
	alter table outbox enable replica trigger forward});
$subscriber->sql("set qlog.default_replication = $_; select queue_create('$_')") foreach 'none', 'wal';
$subscriber->sql(q{create subscription s connection $$} . $publisher->connstr('postgres') . q{$$ publication p with (copy_data = false)});

foreach my $case ([ 'none', '-' ], [ 'wal', '' ])
{
	my ($queue, $sign) = @$case;
	my $insert = sub { $publisher->sql(join '', map { "insert into outbox values ($sign$_);" } @_) };
	my $messages = "from queue_peek('$queue', batch => 1000)";

	# The publisher has been told that the first half is safe. Of the second half it may have heard nothing.
	$insert->(1 .. 50);
	my $lsn = $publisher->lsn('flush');
	$publisher->poll_sql("select confirmed_flush_lsn >= '$lsn' from pg_replication_slots");
	$insert->(51 .. 100);

	# To peek would write the messages to their file.
	$subscriber->poll_sql("select depth = 100 from qlog_stat_queues where queue = '$queue'");
	$subscriber->kill9_everything;
	$subscriber->start;
	$insert->(101);
	$subscriber->poll_sql("select count(*) > 0 $messages where payload::text = '101'");
	is($subscriber->sql("select string_agg(payload::text, ' ' order by position) $messages"),
		join(' ', 1 .. 101), "$queue: each row has become one message");
	is($subscriber->sql("select remote_lsn > '$lsn' from pg_replication_origin_status"), 't', "$queue: the origin has advanced");
}

$subscriber->stop;
$publisher->stop;
done_testing();
