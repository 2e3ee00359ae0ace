# The recipe of doc/operations/security.md removes one partition's payloads from the log files of a primary and its standby,
# whatever state the messages are in and whatever was written with them. All other messages stay as a twin table has them.

use strict;
use warnings;

use File::Find ();
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

QlogNode::plain_layout();

my $ERASED = 'customer-17';
my $erase = example_block('erase_customer.sql')->{code};
my ($hurry, $reset) = map { $_->{code} } page_blocks('doc/operations/security.md#erase-one-customer', 'sql');
my ($search) = map { $_->{code} } page_blocks('doc/operations/security.md#erase-one-customer', 'sh');
my (undef, @steps) = split /\n\n/, $erase;

# Each queue has two groups, and brings its messages into one state. "lonely" has no group.
my @QUEUES = qw(ready leased retrying postponed finished rejected exhausted redriven delayed due expired overdue dedup copied);

# put() pushes for three customers in turn, in one transaction. The twin has a row for each group that has not finished a message.
my $SCHEMA = <<'SQL';
create table twin (n serial, queue text, consumer_group text, partition text, message_id uuid, payload text, dead boolean default false);

create function put(q text, delay interval default null, ttl interval default null, dedup boolean default false) returns void
language plpgsql as $$
declare
	customer text;
	body json;
	id uuid;
begin
	for i in 1 .. 2 loop
		foreach customer in array array['customer-1', 'customer-17', 'customer-170'] loop
			body := json_build_object('mail', case customer when 'customer-17' then 'bob' else 'ann' end || '@example.com/' || q,
				'i', i, 'text', repeat('x', 600));
			id := queue_push(q, body, partition => customer, delay => delay, dedup_id => case when dedup then i::text end,
				ttl => case customer when 'customer-17' then ttl end);
			insert into twin (queue, consumer_group, partition, message_id, payload)
			select q, g, customer, id, body from unnest(case q when 'lonely' then array[null] else array['a', 'b'] end) g;
		end loop;
	end loop;
end $$;

-- Leases all six messages of a queue in one lease.
create function take(q text, g text) returns bigint language plpgsql as $$
declare
	lease bigint;
begin
	select min(lease_id) into strict lease from queue_pop(q, 10, g, lease => '1 day') having count(*) = 6;
	return lease;
end $$;
SQL

sub fill
{
	my ($node) = @_;
	my %options = (finished => '"consumed_retention": "30 days"', exhausted => '"retry_limit": 0, "partition_concurrency": 10',
		dedup => '"dedup_window": "30 days"', copied => '"replication": "none"');

	$node->sql($SCHEMA);
	$node->sql(join '', map { "select queue_create('$_', '{" . ($options{$_} // '') . "}');" } @QUEUES, 'lonely');
	$node->sql(join '', map { "select queue_subscribe('$_', 'a'), queue_subscribe('$_', 'b');" } @QUEUES);
	$node->sql("select queue_unsubscribe(queue, consumer_group, force => true) from qlog_stat_consumer_groups where consumer_group not in ('a', 'b')");
	$node->sql(<<'SQL');
select put(q) from unnest('{ready, leased, retrying, finished, rejected, exhausted, redriven, copied, lonely}'::text[]) q;
select put('delayed', '30 days'), put('copied', '30 days'), put('due', '10 ms'), put('dedup', dedup => true);
select put('expired', ttl => '1 ms'), put('overdue', '10 ms', '1 ms');
create table leases as select take('leased', 'a') a, take('leased', 'b') b;
select queue_nack(take('retrying', 'a'), retry_after => '1 day');
select queue_ack(take(q, g)) from unnest('{finished, dedup}'::text[]) q, unnest('{a, b}'::text[]) g;
delete from twin where queue in ('finished', 'dedup');
select queue_reject(take(q, g), reason => 'no good') from unnest('{rejected, redriven, copied}'::text[]) q, unnest('{a, b}'::text[]) g;
select queue_nack(take('exhausted', 'a'));
update twin set dead = true where queue = 'rejected' or (queue, consumer_group) in (('exhausted', 'a'), ('redriven', 'b'));
update twin set dead = true where message_id in (select message_id from twin where queue = 'copied' order by n limit 12);
select queue_redrive('redriven', 'a', only_group => true);
select queue_set('copied', 'replication', 'auto');
SQL

	# These expire while they are postponed. Then qlog_messages has no rows for them, and a purge may keep them.
	$node->sql(<<'SQL');
select put('postponed', ttl => '3 s');
select queue_release(lease_id, delay => '1 day') from (select distinct lease_id from queue_pop('postponed', 10, 'a')) popped;
SQL
	$node->poll_sql("select count(*) = 0 from qlog_messages where queue = 'postponed' and partition = '$ERASED'");
	$node->poll_sql("select sum(delayed) = 0 from qlog_stat_queues where queue in ('due', 'overdue')");
	$node->poll_sql("select dead = 6 from qlog_stat_queues where queue = 'exhausted'");
	return;
}

# The queues of which the log files have the customer's payloads, by qlog_dump and by their bytes.
sub words_on_disk
{
	my ($server) = @_;
	my (undef, $text) = $server->qlog_dump('--payload=text');

	# Reclaim may remove a file at any moment.
	File::Find::find({ wanted => sub { $text .= eval { slurp_file($_) } // '' if -f }, no_chdir => 1 }, $server->qlog_dir . '/qlog');
	my %words = map { $_ => 1 } $text =~ m{bob\@example\.com/([a-z-]+)}g;
	return join ' ', sort keys %words;
}

sub await_words
{
	my ($server, $expected, $name) = @_;
	my $came = eval { $server->wait_until(sub { words_on_disk($server) eq $expected }) };

	is($came ? $expected : words_on_disk($server), $expected, $server->name . ": $name");
	return;
}

# What the page's search prints for a data directory, and whether it fails.
sub page_search
{
	local ($ENV{PGDATA}) = @_;
	my $succeeds = IPC::Run::run([ 'bash', '-c', $search ], '>', \my $count);

	return $succeeds ? $count : "${count}fails";
}

# All that the views say about the other customers.
sub others
{
	my ($server) = @_;

	return $server->sql(<<"SQL");
select queue, consumer_group, partition, position, message_id, state, attempt, pushed_at, md5(payload::text), last_error,
	case state when 'delayed' then date_trunc('day', visible_at - pushed_at + '1 h') end
from qlog_messages where partition <> '$ERASED' order by 1, 2, 3, 4, 5;
select queue, consumer_group, partition, position, message_id, attempts, died_at, reason, md5(payload::text)
from qlog_dead_letters where partition <> '$ERASED' order by 1, 2, 3, 4;
SQL
}

sub is_as_twin
{
	my ($server, $name) = @_;
	my $columns = 'queue, consumer_group, partition, message_id, md5(payload::text)';
	my $messages = sub { $server->sql("select $columns, state = 'dead' from qlog_messages order by 1, 2, 3, 4") };
	my $twin = $server->sql("select $columns, dead from twin order by 1, 2, 3, 4");

	# A standby's queues follow its tables a little later.
	my $came = eval { $server->wait_until(sub { $messages->() eq $twin }) };
	is($came ? $twin : $messages->(), $twin, $server->name . ": $name");
	return;
}

# Consumes all that is left, and compares the order in each partition with that of the pushes.
sub is_drained_in_order
{
	my ($node) = @_;

	$node->sql(<<'SQL');
create table got (n serial, queue text, consumer_group text, partition text, message_id uuid);
select queue_redrive(queue, consumer_group, only_group => true) from qlog_stat_consumer_groups;
update qlog_messages set visible_at = now() where state in ('delayed', 'retrying', 'leased');
SQL
	$node->poll_sql(<<'SQL');
insert into got (queue, consumer_group, partition, message_id)
select queue, consumer_group, p.partition, message_id from qlog_stat_consumer_groups, queue_pop(queue, 100, consumer_group, auto_ack => true) p;
select count(*) = 0 from qlog_messages where queue <> 'lonely';
SQL
	my $order = 'select queue, consumer_group, partition, message_id from %s where consumer_group is not null order by 1, 2, 3, n';
	is($node->sql(sprintf $order, 'got'), $node->sql(sprintf $order, 'twin'), $node->name . ': the others get each message once, in order');
	return;
}

sub erase_ok
{
	my ($name, $crashes, @conf) = @_;
	my $node = QlogNode->started($name,
		init => { allows_streaming => 1 },
		conf => [ 'autovacuum = off', map { "qlog.$_" } qw(segment_size=1MB reclaim_naptime=100ms checkpoint_timeout=100ms), @conf ]);

	$node->backup('base');
	my $standby = QlogNode->new("${name}_standby");
	$standby->init_from_backup($node, 'base', has_streaming => 1);
	$standby->start;
	my @servers = ($node, $standby);

	fill($node);
	await_words($_, join(' ', sort @QUEUES, 'lonely'), 'the files have payloads in each state') foreach @servers;
	like(page_search($node->data_dir), qr/^[1-9]\d*$/, "$name: the page's search finds them");
	is(page_search($node->basedir), 'fails', "$name: it prints no number for a wrong directory");
	my $before = others($node);

	$node->sql("create role eraser; select queue_grant('ready', 'eraser', 'manage')");
	my ($status, undef, $error) = $node->psql('postgres', "set role eraser; $erase");
	like("$status $error", qr/^3 .*only a superuser sees all queues/, "$name: the recipe fails for a role that would miss queues");
	if ($crashes)
	{
		$node->sql("select qlog_checkpoint(); $steps[0]\n$steps[1]");
		$node->kill9_everything;
		$node->start;
	}
	$node->sql($erase);
	$node->sql("delete from twin where partition = '$ERASED'");

	# This crash leaves the copy of a file beside its original.
	$node->append_conf('postgresql.conf', "qlog.debug_stop = 'reclaim-copied'") if $crashes;
	$_->sql($hurry) foreach @servers;
	if ($crashes)
	{
		$node->wait_until(sub { $node->log_contains('stopped at "reclaim-copied"') }, 'reclaim to copy a file');
		$node->kill9_everything;
		$node->append_conf('postgresql.conf', "qlog.debug_stop = ''");
		$node->start;
	}
	await_words($_, 'dedup', 'only the dedup window keeps payloads') foreach @servers;
	$node->sql("select queue_set('dedup', 'dedup_window', '1 ms')");
	await_words($_, '', 'no payload is left') foreach @servers;
	$node->wait_for_catchup($standby);
	foreach my $server (@servers)
	{
		is(page_search($server->data_dir), "0\n", $server->name . ": the page's search finds nothing");
		$server->sql($reset);
		is_as_twin($server, 'the messages are those of the twin table');
	}
	is(others($node), $before, "$name: the other messages and dead letters are unchanged");
	is($node->sql('select queue_ack(a), queue_reject(b) from leases'), '4|4', "$name: a shared lease still holds the others' messages, and only those");
	$node->sql("delete from twin where queue = 'leased' and consumer_group = 'a'; update twin set dead = true where queue = 'leased'");
	$node->wait_for_catchup($standby);

	$node->kill9_everything;
	$node->start;
	$standby->restart;
	is_as_twin($_, 'the twin table is right after a crash') foreach @servers;
	if ($crashes)
	{
		$node->wait_for_catchup($standby);
		$node->stop;
		$standby->promote;
	}
	is_drained_in_order($crashes ? $standby : $node);
	$_->stop('fast', fail_ok => 1) foreach @servers;
	return;
}

erase_ok('separate', 0);
erase_ok('shared', 1, 'shards=1', 'compression_level=0');

done_testing();
