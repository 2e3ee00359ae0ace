# The drop of a consumer group without force loses no message, even if one arrives between the call and COMMIT.

use strict;
use warnings;

use QlogNode;
use QlogSize;
use QlogWire;
use Test::More;
use Time::HiRes 'usleep';

my $seed = $ENV{QLOG_SEED} // int rand 1e9;
srand $seed;
note "seed $seed (QLOG_SEED=$seed repeats it)";

my $node = QlogNode->new('main');
$node->init;
$node->append_conf('postgresql.conf', "fsync = off\n");
$node->reset_settings->start;
$node->sql('create extension qlog; create table sent (n int); create table stop (); create sequence numbers');

my ($db, $other) = map { QlogWire->to($node) } 1 .. 2;

sub renew_queue
{
	return $db->value(q{select queue_drop('q', if_exists => true); select queue_create('q'), queue_subscribe('q', 'old'), queue_unsubscribe('q', '')});
}

sub ending { return $_[0]->query('commit')->{error} // 'committed' }

sub groups_and_rows
{
	return $db->value(q{select string_agg(consumer_group || ' ' || (select count(*) from qlog_messages m where m.consumer_group = g.consumer_group), ', '
		order by consumer_group) from qlog_stat_consumer_groups g});
}

my %DROPS = (
	'a drop' => q{select queue_unsubscribe('q', 'old')},
	'a replacement' => q{select queue_subscribe('q', 'new'), queue_unsubscribe('q', 'old')});
my %ARRIVALS = (
	'a push' => sub { $other->value(q{select queue_push('q', '1')}) },
	'a push with a key and a row' => sub { $other->value(q{insert into sent values (0); select queue_push('q', '1', 'key')}) },
	'a delayed push' => sub { $other->value(q{select queue_push('q', '1', delay => '1 day')}) },
	'a message that falls due' => sub {
		$other->value(q{select queue_push('q', '1', delay => '20 ms')});
		$node->poll_sql('select count(position) = 1 from qlog_messages');
	},
	'a message that is leased' => sub {
		$other->value(q{select queue_push('q', '1')});
		$other->value(q{select count(*) from queue_pop('q', 1, 'old')});
	},
	'a message that has failed' => sub {
		$other->value(q{select queue_push('q', '1')});
		$other->value(q{select queue_nack(lease_id, retry_after => '1 day') from queue_pop('q', 1, 'old')});
	});

foreach my $drop (sort keys %DROPS)
{
	foreach my $arrival (sort keys %ARRIVALS)
	{
		renew_queue();
		$db->value("begin; $DROPS{$drop}");
		$ARRIVALS{$arrival}->();
		is(ending($db), '55000', "$drop fails at COMMIT after $arrival");
		is(groups_and_rows(), 'old 1', 'and the group keeps the message');
	}

	renew_queue();
	$other->value(q{begin; select queue_push('q', '1')});
	$db->value("begin; $DROPS{$drop}");
	ending($other);
	is(ending($db), '55000', "$drop fails if a push from before the call commits after it");

	renew_queue();
	$other->value(q{select queue_push('q', '1', delay => '1 day')});
	is($db->query($DROPS{$drop})->{error}, '55000', "$drop fails at the call if a message is not yet due");

	renew_queue();
	$db->value("begin; $DROPS{$drop}");
	$other->value(q{begin; select queue_push('q', '1'); rollback; select queue_push('q', '2')});
	$other->value(q{select count(*) from queue_pop('q', 1, 'old', auto_ack => true)});
	is(ending($db), 'committed', "$drop commits if the group has finished what arrived");
}

renew_queue();
$other->value(q{begin; select queue_push('q', '1')});
$db->value($DROPS{'a replacement'});
ending($other);
is(groups_and_rows(), 'new 1', 'a push that commits after a replacement goes to the new group');

renew_queue();
$db->value(q{begin; select queue_subscribe('q', 'new'), queue_unsubscribe('q', 'old', force => true)});
$other->value(q{select queue_push('q', '1')});
is(ending($db), 'committed', 'with force, COMMIT succeeds in spite of a push');

# Each producer commits in another way. It keeps the numbers that it has pushed, and stores them at its end.
$node->sql(q{create procedure produce(way text, pause float) language plpgsql as $$
	declare
		n int;
		pushed int[];
	begin
		while not exists (select from stop) loop
			n := nextval('numbers');
			perform queue_push('q', to_json(n), case when way = 'key' then 'key' || n % 3 end, delay => case when way = 'delay' then interval '1 ms' end);
			if way = 'row' then insert into sent values (n); else pushed := pushed || n; end if;
			commit;
			perform pg_sleep(pause * random());
			commit;
		end loop;
		insert into sent select unnest(pushed);
	end $$});

foreach my $ways ([qw(plain key row)], [qw(plain delay)])
{
	my (%got, %endings);
	my $generation = 0;
	my $drain = sub {
		my $result = $db->query("select payload from queue_pop('q', 1000, 'g$generation', auto_ack => true)");

		die $result->{message} if $result->{error};
		$got{ $_->[0] }++ foreach @{ $result->{rows} };
		return scalar @{ $result->{rows} };
	};

	renew_queue();
	$db->value(q{truncate sent, stop; select queue_subscribe('q', 'g0'), queue_unsubscribe('q', 'old')});
	my @producers = map { QlogWire->to($node) } @$ways;
	$producers[$_]->send_query("call produce('$ways->[$_]', 0.01)") foreach 0 .. $#producers;

	for (my $tries = 0; $tries < sized(700, 10000) || !$endings{committed} || !$endings{55000}; $tries++)
	{
		$drain->();
		my $refusal = $db->query(sprintf q{begin; select queue_subscribe('q', 'g%d'), queue_unsubscribe('q', 'g%d')}, $generation + 1, $generation)->{error};

		usleep(rand 1000) if rand() < 0.5;
		my $ending = ending($db);

		$endings{ $refusal // $ending }++;
		$generation++ if !$refusal && $ending eq 'committed';
	}
	$db->value('insert into stop default values; select 1');
	is_deeply([ grep {defined} map { $_->result->{message} } @producers ], [], "@$ways: no producer fails");
	$node->wait_until(sub { 1 while $drain->(); $db->value('select count(*) from qlog_messages') == 0 }, 'the last messages');

	my @sent = split /\n/, $node->sql('select n from sent order by n');
	note scalar(@sent), ' messages; ', join ', ', map {"$_: $endings{$_}"} sort keys %endings;
	is(join(' ', sort keys %endings), '55000 committed', "@$ways: each replacement commits or is refused");
	is(join(' ', grep { !$got{$_} } @sent), '', "@$ways: no message is lost");
	is(join(' ', grep { $got{$_} > 1 } sort keys %got), '', "@$ways: none comes twice");
}

$node->stop;
done_testing();
