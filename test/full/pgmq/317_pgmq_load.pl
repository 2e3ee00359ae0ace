# Six sessions send, read, reschedule and remove the same few messages of the extension pgmq at once, and the server is killed under them.
# Tables record what each transaction was told. Whatever the timing, each message that was sent is either removed once or still there.
# Delays of milliseconds keep messages on the move while others look for them by id.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogPgmqSides qw(pgmq_sides);
use QlogWire;
use QlogSize;
use Test::More;

my $per_round = $ENV{QLOG_PGMQ_MESSAGES} // sized(500, 1000);
my ($node) = pgmq_sides(q{
	select pgmq.create('q');
	create table sent (id bigint primary key, body jsonb);
	create table removed (id bigint, body jsonb);
	create table missed (id bigint, at timestamptz default clock_timestamp());
	create table hit (id bigint, at timestamptz default now());

	create function soon() returns timestamptz return clock_timestamp() + (random() < 0.5)::int * random() * interval '20 ms';

	create function work(kind int, back int) returns void language plpgsql as $$
	declare
		chosen bigint := (select id from sent order by id desc offset back limit 1);
		body jsonb := to_jsonb(gen_random_uuid());
	begin
		case kind
		when 1, 2, 3, 4 then
			insert into sent select id, body from pgmq.send('q', body, jsonb_build_object('x-pgmq-group', back % 3), soon()) id;
		when 5 then
			perform pgmq.read('q', back % 2, 3);
		when 6 then
			perform pgmq.set_vt('q', msg_id, soon()) from pgmq.read_grouped('q', 36000, 2);
		when 7 then
			insert into removed select msg_id, message from pgmq.read_grouped_head('q', 36000, 1) where pgmq.delete('q', msg_id);
		when 8 then
			insert into removed select msg_id, message from pgmq.pop('q');
		when 9, 10 then
			insert into hit select msg_id from pgmq.set_vt('q', chosen, soon());
			insert into missed select chosen where not found;
		when 11 then
			if pgmq.delete('q', chosen) then
				insert into removed select * from sent where id = chosen;
			else
				insert into missed values (chosen);
			end if;
		when 12 then
			insert into missed select chosen where not pgmq.archive('q', chosen);
		end case;
	end $$;

	create view found as
		select id, body from removed union all select msg_id, message from pgmq.a_q union all select msg_id, message from pgmq.q_q});
my $script = PostgreSQL::Test::Utils::tempdir . '/work.sql';

append_to_file($script, <<'END');
\set kind random(1, 12)
\set back random(0, 7)
\set lot random(1, 6)
begin;
select work(:kind, :back);
\if :lot = 1
rollback;
\else
commit;
\endif
END

sub ids { my ($sql) = @_; return $node->safe_psql('ours', "select string_agg(id::text, ' ') from ($sql) s(id)"); }

foreach my $round (1 .. 3)
{
	my $db = QlogWire->to($node, dbname => 'ours');
	my $errors = '';
	my $load = IPC::Run::start(
		[ 'pgbench', '-n', '-c6', '-t100000000', '-Mprepared', '--random-seed=' . (($ENV{QLOG_SEED} // 1) + $round), '-f', $script, $node->connstr('ours') ],
		'<', \undef, '>', \my $printed, '2>', \$errors);

	# pgbench goes on after 40001 and 40P01, and reports any other error.
	$node->wait_until(sub { $load->pump_nb; $errors =~ /error/i || $db->value('select count(*) from sent') >= $round * $per_round }, 'the sends');
	unlike($errors, qr/error/i, "round $round: no call fails");
	$node->kill9_everything;
	$load->finish;
	$node->start;

	# A scan may return twice, or miss, what falls due during it.
	$node->safe_psql('ours', q{select count(*) from sent, pgmq.set_vt('q', id, 36000)});
	is(ids('select id from (table sent except all table found) lost'), '', "round $round: nothing is lost");
	is(ids('select id from (table found except all table sent) extra'), '', "round $round: nothing is removed twice, or comes back");
	is(ids('select msg_id from pgmq.q_q intersect select id from missed'), '', "round $round: no call has missed a message that is there");
	is(ids('select id from missed join hit using (id) where hit.at > missed.at'), '', "round $round: nor one that a later call has found");
	$node->safe_psql('ours', q{select count(*) from sent, pgmq.set_vt('q', id, 0); insert into removed select msg_id, message from pgmq.pop('q', null)});
	is(ids('select id from sent except select id from removed except select msg_id from pgmq.a_q'), '', "round $round: the rest can be popped");
}
is($node->safe_psql('ours', 'select (select count(*) > 0 from pgmq.a_q), (select count(id) > 0 from missed)'), 't|t', 'calls by id have both hit and missed');
$node->stop;
done_testing();
