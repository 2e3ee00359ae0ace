# The usual ways to restore bring both rows and jobs, and a restore fails when it cannot be sure of that.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'qlog.shards = 2', 'log_min_messages = error' ]);
my $dump = PostgreSQL::Test::Utils::tempdir() . '/shop.dump';
my $table = 'create table orders (id int primary key, is_mailed bool default false)';
my $counts = q{select count(*), (select count(*) from qlog_messages) from orders};
my @messages_only = qw(--data-only --schema=public --table=qlog_dumped_messages);

sub in_db { return $node->safe_psql($_[0], $_[1]) }
sub restore { my ($database, @options) = @_; return run_tool($node, 'pg_restore', '-d', $database, @options, $dump) }

# Makes a database with the schema of the shop.
sub migrated
{
	my ($name, $more) = @_;

	in_db(new_database($node, $name), "$table; grant create on database $name to public;" . ($more // ''));
	return $name;
}

$node->sql('create role "Billing"; create role deputy in role "Billing"; create role web login');
migrated(
	'shop', q{insert into orders select generate_series(1, 5); set role "Billing";
	select queue_push('mail', to_json(n)) from generate_series(1, 5) as n});
run_tool($node, qw(pg_dump -Fc shop -f), $dump);

subtest '--disable-triggers' => sub {
	is(restore(migrated('untriggered'), qw(-a -1 --disable-triggers))->{errors}, '', 'the restore says nothing');
	is(in_db('untriggered', $counts), '5|5', 'it brings rows and jobs');
	is( in_db(
			'untriggered', q{select string_agg(distinct tgenabled::text, '') from pg_trigger
			where tgrelid in ('qlog_dumped_queues'::regclass, 'qlog_dumped_messages'::regclass)}),
		'A', 'the triggers still fire in every session');
	like(
		run_tool($node, qw(psql -XU web untriggered -c), 'alter table qlog_dumped_messages disable trigger all')->{errors},
		qr/must be owner/, 'an ordinary role is refused');
	is( in_db(
			'untriggered', q{create table backlog (id int references orders); alter table backlog disable trigger all;
			insert into backlog values (99) returning id}),
		99, "a user's table of that name is not spared");
};

subtest 'a queue of another owner' => sub {
	my $errors = restore(migrated('taken', q{set role web; select queue_create('mail')}), '-a')->{errors};

	is(in_db('taken', $counts), '5|0', 'a role gets no messages by taking the name');
	like($errors, qr/give it to role "Billing" with queue_owner.*give it back to role "web"/, 'the error says what to do');
	like($errors, qr/add @messages_only\./, 'and how to finish the restore');
	in_db('taken', q{select queue_owner('mail', '"Billing"')});
	restore('taken', @messages_only);
	is(in_db('taken', $counts), '5|5', 'that brings the messages');
	in_db('taken', q{select queue_owner('mail', 'web')});
	is(in_db('taken', q{set role web; select count(*) from queue_pop('mail', 9)}), 5, 'and the application gets them');

	my %creators = (
		member => 'set role deputy',
		restorer => 'reset role',
		database_owner => 'alter database database_owner owner to web; set role web');
	foreach my $name (sort keys %creators)
	{
		restore(migrated($name, "$creators{$name}; select queue_create('mail')"), '-a');
		is(in_db($name, $counts), '5|5', "the $name may have created the queue");
	}
	my $script = run_tool($node, qw(pg_dump -a shop))->{output} =~ s/Billing/Nobody/gr;
	run_tool($node, qw(psql -X), migrated('no_roles', q{set role web; select queue_create('mail')}), \$script);
	is(in_db('no_roles', $counts), '5|5', 'and so may any role if the dumped owner is missing');
};

# pg_restore --jobs loads the definitions and the messages in different sessions, and in either order.
subtest 'the definitions come before the messages' => sub {
	my $database = new_database($node, 'in_parts');
	my $list = PostgreSQL::Test::Utils::tempdir() . '/list';
	my @items = split /^/, run_tool($node, qw(pg_restore -l), $dump)->{output};
	my $is_backlog = qr/TABLE DATA public qlog_dumped_messages/;

	append_to_file("$list.first", join '', grep { !/$is_backlog/ } @items);
	append_to_file("$list.second", join '', grep { /$is_backlog/ } @items);
	$node->sql("alter database $database set log_min_messages = warning");
	restore($database, '-L', "$list.$_") foreach qw(first second);
	ok(!$node->log_contains('without its messages'), 'the log does not say that messages are missing');
	is(in_db($database, $counts), '5|5', 'and none is');
	is(($node->psql($database, q{select queue_pop('mail')}))[2], '', 'nor does the first pop');
};

subtest 'the highest id of an import' => sub {
	my $highest = 'ffffffff-ffff-8fff-bfff-ffffffffffff';

	in_db(
		new_database($node, 'imported'), qq{select queue_create('numbers', '{"numbered": true}');
		select queue_push('numbers', '1'), queue_push('other', '1');
		select queue_import('numbers', jsonb_populate_record(m, '{"message_id": "$highest"}'), null::regclass)
		from queue_export('numbers') as m});
	my $script = run_tool($node, qw(pg_dump -a imported))->{output};
	is(run_tool($node, qw(psql -X), new_database($node, 'imported_copy'), \$script)->{errors}, '', 'the restore accepts it');
	is_deeply(contents_of($node, 'imported_copy'), contents_of($node, 'imported'), 'all queues are whole');
	my $push = q{select queue_push('numbers', '2')};
	like(in_db('imported_copy', $push), qr/^0/, 'the counter has not run out');
};

subtest 'a handler of the target' => sub {
	my $refusal = qr/ERROR: .* queue "mail"\n.*Its handler would run the jobs/;
	my $handler = q{create function mail(payload json) returns void language sql
		as 'update public.orders set is_mailed = true where id = payload::text::int';
		select queue_create('mail'); select handler_set('mail', 'mail'%s);};

	like(restore(migrated('early', sprintf $handler, ''), '-a')->{errors}, $refusal, 'the restore fails');
	is(restore('early', '-1', @messages_only)->{errors}, '', 'the hint finishes it');
	is(restore(migrated('atomic', sprintf $handler, ''), qw(-a -1))->{errors}, '', 'a single transaction is safe');
	ok($node->poll_query_until($_, 'select bool_and(is_mailed) from orders'), "$_: each job finds its row") foreach qw(early atomic);

	# pg_restore --transaction-size begins its first transaction after the settings, and commits after each few tables.
	my $script = run_tool($node, qw(pg_dump -a shop))->{output};
	my $in_parts = $script =~ s/^(COPY .*?^\\\.\n)/BEGIN;\n$1COMMIT;\n/msgr;
	like(run_tool($node, qw(psql -X), migrated('parts', sprintf $handler, ''), \$in_parts)->{errors}, $refusal, 'a transaction for each table is not');
	unlike(run_tool($node, qw(psql -X -1), migrated('scripted', sprintf $handler, ''), \$script)->{errors}, qr/ERROR/, 'one around the whole script is');
	is(restore(migrated('manual', sprintf $handler, ', workers => 0'), '-a')->{errors}, '', 'a handler without workers is no obstacle');
	is(restore(migrated('paused', sprintf($handler, '') . q{select queue_pause('mail', 'pop')}), '-a')->{errors}, '', 'nor is a paused queue');
};

subtest "the hint names the table whose queues were not filled" => sub {
	my $both = q{select string_agg(queue || payload, ' ' order by queue) from qlog_messages};
	my $setup = q{create extension pgmq; select pgmq.create('theirs'); select queue_create('ours');};
	my %push = (pgmq => q{select pgmq.send('theirs', '%d');}, public => q{select queue_push('ours', '%d');});

	in_db(new_database($node, 'pair'), $setup . join '', map { sprintf $_, 1 } values %push);
	run_tool($node, qw(pg_dump -Fc pair -f), "$dump.both");
	foreach my $schema (sort keys %push)
	{
		my @restore = ('pg_restore', '-d', "busy_$schema", "$dump.both");

		in_db(new_database($node, "busy_$schema"), $setup . sprintf $push{$schema}, 2);
		my $failed = run_tool($node, @restore, '--data-only');
		my ($options, $truncate) = $failed->{errors} =~ /add (--.*?)\. (TRUNCATE \S+)/;

		is($failed->{status}, 1, "$schema: a queue with a message fails the restore");
		in_db("busy_$schema", $truncate);
		is(run_tool($node, @restore, split ' ', $options)->{errors}, '', "$schema: the hint finishes it");
		is(in_db("busy_$schema", $both), 'ours1 theirs1', "$schema: both queues have the dumped message");
	}
};

subtest 'many queues, beside savepoints' => sub {
	my $queues = q{select count(*), count(distinct queue), count(*) filter (where queue = 'q' || payload) from qlog_messages};

	in_db(
		new_database($node, 'many'), q{select queue_create('q' || n), queue_subscribe('q' || n, 'g' || n % 7)
		from generate_series(1, 150) as n;
		select queue_push('q' || n, to_json(n)) from generate_series(1, 150) as n});
	my $undone = q{savepoint s;
		select queue_create('q' || n), queue_subscribe('q' || n, 'undone') from generate_series(300, 1, -1) as n;
		rollback to s;};
	my $script = "begin; select queue_create('kept'); $undone" . run_tool($node, qw(pg_dump -a many))->{output} . 'commit';
	is(run_tool($node, qw(psql -X), new_database($node, 'many_copy'), \$script)->{errors}, '', 'the restore says nothing');
	is(in_db('many_copy', $queues), '300|150|300', 'each group has the job of its queue');
	in_db('many_copy', q{select queue_drop('kept')});
	is_deeply(contents_of($node, 'many_copy'), contents_of($node, 'many'), 'nothing is left of what was rolled back');
};
$node->stop;

done_testing();
