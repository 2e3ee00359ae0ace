# Pushes that race for a dedup id: seeded sessions store the ids that they get, and large transactions have more ids than claims.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

my $seed = $ENV{QLOG_SEED} // 1;
my $node = QlogNode->started('main', conf => [ 'fsync = off', "deadlock_timeout = '10 ms'" ]);
my @sessions = map { QlogWire->to($node) } 1 .. 4;
my $claims = q{select objects from qlog_stat_memory where kind = 'dedup_claim'};

$node->sql(q{select queue_create('q'), queue_create('bulk'); create table sales (key int, job uuid);
	create procedure sell(seed float8) language plpgsql as $$ begin
		perform setseed(seed);
		for step in 1 .. 300 loop
			begin
				insert into sales select key, queue_push('q', '1', dedup_id => key::text)
				from (select step + floor(random() * 3)::int as key from generate_series(1, 2)) keys;
				if random() < 0.2 then raise 'undo'; end if;
			exception when raise_exception or deadlock_detected then null;
			end;
			if random() < 0.2 then rollback; else commit; end if;
		end loop;
	end $$});
$sessions[$_]->send_query('call sell(' . 1 / ($seed + $_ + 1) . ')') foreach 0 .. $#sessions;
is_deeply([ map { $_->result->{error} } @sessions ], [ (undef) x @sessions ], 'all sessions end well');
cmp_ok($node->sql('select count(distinct key) from sales'), '>', 200, 'with many keys');
is($node->sql(q{select count(*) from sales full join qlog_messages on (job, key::text) = (message_id, dedup_id) where job is null or message_id is null}),
	0, 'each stored id names the job of its key, and each job has a row');
is($node->sql(q{select count(*) - count(distinct dedup_id) from qlog_messages}), 0, 'no key has two jobs');
is($node->sql($claims), 0, 'no claim is left');

my ($bulk, $other) = @sessions;

foreach my $case ([ 'commit', 2 ], [ 'rollback', 1 ])
{
	my ($ending, $left) = @$case;
	my $first = $bulk->value("select queue_push('$ending', '1', dedup_id => 'x', delay => '1 h')");

	$bulk->value("begin; select queue_cancel('$ending', '$first')");
	$other->send_query("select queue_push('$ending', '2', dedup_id => 'x')");
	$node->poll_wait_event('virtualxid');
	$bulk->value($ending);
	$other->result;
	is($node->sql("select payload from qlog_messages where queue = '$ending'"), $left, "a push waits for the $ending of its twin's cancel");
}

my $push_all = q{select count(queue_push('bulk', '1', dedup_id => n::text)) from generate_series(1, 20000) n};

$bulk->value("begin; $push_all");
$other->value(q{set lock_timeout = '10 ms'});
is($other->query(q{select queue_push('bulk', '2', dedup_id => '1')})->{error}, '55P03', 'a large transaction has claimed its first ids');
is($other->query(q{select queue_push('bulk', '2', dedup_id => 'other')})->{error}, undef, 'and holds up no other id');
my $winner = $other->value(q{select queue_push('bulk', '2', dedup_id => '20000')});
is($bulk->query('commit')->{error}, '40001', 'it does not commit if it has lost the race for an id without a claim');
is($bulk->query($push_all)->{error}, undef, 'its retry does');
is($node->sql(q{select count(*), min(message_id::text) filter (where dedup_id = '20000') from qlog_messages where queue = 'bulk'}),
	"20001|$winner", 'and each id has one message');
is($node->sql($claims), 0, 'no claim is left');
$node->stop;
done_testing();
