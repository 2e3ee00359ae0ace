# What keeps the ids of a pgmq queue unique, its messages with their owner, and its scans complete.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('main', 'archive_mode = off', 'autovacuum = off');
$node->sql(q{create extension pgmq; create role alice; create role bob; grant create on database postgres to alice, bob;
	grant usage, create on schema pgmq to alice, bob; grant all on pgmq.meta to alice, bob});

sub load { my ($table, @ids) = @_; return "\ncopy $table (msg_id) from stdin;\n" . join('', map { "$_\n" } @ids) . "\\.\n" }
sub ids { return $node->sql("select string_agg(msg_id::text, ' ' order by msg_id) from pgmq.q_$_[0]") }

sub let_go
{
	my $file = $node->data_dir . '/pgsql_tmp.qlog_go_on';

	append_to_file($file, '');
	$_[0]->finish;
	unlink $file;
	return;
}

# PostgreSQL would accept these constraints, and not enforce them.
{
	my $create = q{create foreign table pgmq.q_dumped (msg_id bigint, read_ct int, enqueued_at timestamptz, last_read_at timestamptz,
		vt timestamptz, message jsonb %s, headers jsonb) server pgmq};

	$node->sql(q{select pgmq.create('checked'); create domain job as jsonb check (value ? 'id'); alter table pgmq.q_checked alter vt set not null});
	is($node->sqlstate("alter table pgmq.q_checked $_"), '0A000', "$_ is refused")
	  foreach "add check (message ? 'id')", 'add check (read_ct < 3) not valid', 'alter message set not null', 'alter headers set not null',
	  'alter message type job', 'add unique (message)';
	is($node->sqlstate(sprintf $create, $_), '0A000', "so is a new table with $_") foreach 'not null', 'check (true)';
	my $if_missing = sprintf $create =~ s/table/table if not exists/r, 'not null';
	is($node->sqlstate($if_missing), '0A000', 'also with IF NOT EXISTS');
	my ($status, undef, $errors) = $node->psql('postgres', 'set check_function_bodies = off; ' . sprintf $create, 'not null');
	like("$status $errors", qr/^0 .*WARNING:  constraints cannot be enforced on "q_dumped"/, 'a restore only warns');
	is($node->sqlstate($if_missing), undef, 'and IF NOT EXISTS accepts the restored table');
}

# ---- Given ids

$node->sql(q{select pgmq.create('c');} . load('pgmq.q_c', 3, 1, 2));
is(ids('c'), '1 2 3', 'COPY takes ids in any order');
is($node->sqlstate(load('pgmq.q_c', 2)), '23505', 'but not that of a committed message');
is($node->sqlstate(load('pgmq.q_c', 4, 4)), '23505', 'nor a new one twice');
is($node->sqlstate(load('pgmq.q_c', 4, 6, 5, 6)), '23505', 'nor one that it has just added');
is($node->sqlstate(q{begin; select pgmq.send('c', '7');} . load('pgmq.q_c', 7)), '23505', 'nor one that the transaction has sent');
is($node->sqlstate('begin;' . load('pgmq.q_c', 4) . q{select pgmq.send('c', '8');} . load('pgmq.q_c', 8)), '23505', 'or sends in between');
is($node->sqlstate(q{begin; select pgmq.send('c', '9'); savepoint s; select pgmq.delete('c', 9);} . load('pgmq.q_c', 4) . 'rollback to s;'
	  . load('pgmq.q_c', 9)), '23505', 'or gets back by a rollback');
$node->sql('begin; savepoint s;' . load('pgmq.q_c', 5, 4) . 'rollback to s;' . load('pgmq.q_c', 4) . 'commit;' . load('pgmq.q_c', 5));
is(ids('c'), '1 2 3 4 5', 'an id that was rolled back can be given again');

my ($one, $two) = map { QlogWire->to($node) } 1, 2;
is($one->value(q{begin; select pgmq.send('c', '10')}), 10, 'a send is open');
$two->send_query(q{select pgmq._restore('c', 10, 0, null, null, null, null, null)});
$node->poll_sql(q{select count(*) = 1 from pg_locks where locktype = 'advisory' and not granted});
$one->value('commit');
is($two->result->{error}, '23505', 'and whoever gives its id waits and fails');

# ---- A statement does not see its own rows

$node->sql(q{select pgmq.create('h'); select pgmq.send('h', '1');
	begin; select pgmq.send('h', '2'); insert into pgmq.q_h (enqueued_at, message) select enqueued_at, message from pgmq.q_h; commit});
is(ids('h'), '1 2 3 4', 'an INSERT from the same queue copies each message once');

# ---- Other roles

$node->sql(q{set role alice; select pgmq.create('a'); select queue_grant('a', 'bob', 'push'); reset role; create schema bob authorization bob;
	set role bob; create foreign table bob.q_a (msg_id bigint, read_ct integer, enqueued_at timestamptz, last_read_at timestamptz,
		vt timestamptz, message jsonb, headers jsonb) server pgmq; insert into bob.q_a (message) values ('1')});
is($node->sqlstate("set role bob; $_"), '42501', 'a table of its own gives a role no more than its privilege to push')
  for 'table bob.q_a', 'delete from bob.q_a', 'truncate bob.q_a', load('bob.q_a', 1000);
is($node->sql(q{select pgmq.send('a', '2')}), 2, 'so it cannot move the counter');

$node->sql(q{set role bob; select queue_create('early', '{"numbered": true}'), queue_grant('early', 'alice', 'all')});
is($node->sqlstate("set role $_; select pgmq.create('early')"), '42710', "$_ gets no table for another role's queue") for qw(alice none);
is($node->sql(q{alter schema pgmq rename to aside; select queue_drop('a'); alter schema aside rename to pgmq;
	select pgmq.create('a'); set role alice; select pgmq.send('a', '1')}), "t\n\n1",
	"a queue that is made again belongs to its table's owner");

# ---- Columns and triggers

is($node->sqlstate("alter table pgmq.q_a $_"), '0A000', "$_ is refused") for 'add tenant int', 'drop headers';
$node->sql(q{create function nothing() returns trigger language plpgsql as 'begin return new; end'});
is($node->sqlstate('create trigger mine after insert on pgmq.q_a for each row execute function nothing()'), '0A000',
	'a trigger that no send would fire is refused');
$node->sql('create trigger mine after insert on pgmq.a_a for each row execute function nothing()');

# ---- Scans while an entry is not settled

my $standby = QlogLine::standby('standby', $node);
$node->sql(q{select pgmq.create('d'); select pgmq.send('d', '1', 3600)});
$standby->poll_sql(q{select delayed = 1 from qlog_stat_queues where queue = 'd'});

# A checkpoint would wait for the stopped session, and a dump waits for a checkpoint that is under way.
$node->freeze('qlog checkpointer');
my $held = $node->stop_at('after-wal-insert', q{begin; insert into t values (1); select pgmq.send('h', '5'); commit});

sub dumped_messages { return join ' ', sort(run_tool($_[0], qw(pg_dump postgres))->{output} =~ /^message\t([dh])\t/mg) }

is(dumped_messages($node), 'd h h h h', 'a dump does not wait for that entry');
$node->sql('select pg_switch_wal()');
$node->wait_for_catchup($standby, 'replay', $node->lsn('flush'));
is(dumped_messages($standby), 'd h h h h', 'a standby does not wait for a commit that may never come');
$node->thaw;
let_go($held);

done_testing();
