# A qlog_jobs below the library's floor runs none of its functions, and its jobs wait without losing an attempt.
# Queues, dumps, pg_upgrade and the update still work.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs with_old_jobs);
use QlogUpgrade;
use QlogWire;
use Test::More;

my @conf = ('fsync = off', 'jit = off', 'client_min_messages = error', 'track_functions = all');
my $node = QlogNode->started('main', extension => 0, conf => \@conf);
my $outdated = qr/"qlog_jobs" is outdated.*ALTER EXTENSION qlog_jobs UPDATE/;
my @versions = qw(1.3 1.4 1.5 1.6 1.7 2.0);

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql('create role app login');

sub error_of { return ($node->psql($_[0], $_[1]))[2] }

# A call of each routine, except for the plain ones in SQL, which PostgreSQL may replace by their bodies.
# The arguments are not NULL, or it would skip a strict one.
my $calls = q{
	select format('%s %s.%I(%s)', case prokind when 'p' then 'call' else 'select' end, pronamespace::regnamespace, proname,
		(select string_agg(format('%L::%s', case when t.typcategory = 'A' then '{}' when t.typname = 'uuid' then gen_random_uuid()::text
			when t.typcategory = 'D' then 'now' when t.typname = 'regrole' then 'app' else '1' end, a.type::regtype), ', ' order by n)
		 from unnest(proargtypes) with ordinality a (type, n) join pg_type t on t.oid = a.type))
	from pg_proc p join pg_depend d on (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
	join pg_extension e on e.oid = d.refobjid and extname = 'qlog_jobs'
	where (prolang <> (select oid from pg_language where lanname = 'sql') or prosecdef) and prorettype not in ('trigger'::regtype, 'event_trigger'::regtype)
		and provariadic = 0 and not exists (select from pg_type where oid = any (proargtypes) and typtype in ('c', 'p'))};

foreach my $version (@versions)
{
	subtest "version $version" => sub {
		my $db = "v$version" =~ tr/./_/r;

		$node->sql("create database $db");
		$node->safe_psql($db, old_jobs($node, $version, 'cascade') . q{;
			grant execute on all functions in schema _qlog_jobs to app;
			select queue_create(q), queue_grant(q, 'app', 'all') from unnest('{parts, after, spare}'::text[]) q});

		my @calls = split /\n/, $node->safe_psql($db, $calls);
		my $app = QlogWire->to($node, dbname => $db, user => 'app');

		$app->value('begin; savepoint s');
		my @not_refused = grep {
			my $result = $app->query($_);

			$app->value('rollback to s');
			"@{[ $result->{error} // '', $result->{message} // '' ]}" !~ /^42883 .*$outdated/;
		} @calls;
		cmp_ok(scalar @calls, '>', 15, 'there are routines to call');
		is(join("\n", @not_refused), '', 'each fails with the command to run');
		is($app->value('select count(*) from pg_stat_xact_user_functions where funcname !~ \'^(qlog|queue)_\''), 0, 'and none has begun');
		$app->value('rollback');

		with_old_jobs($node, $db, q{select flow_push(flow_open('after', '"finished"'), 'parts', '1')});
		is( $node->safe_psql($db, q{select from queue_push('spare', '2'), queue_rename('spare', 'renamed');
				select payload, queue_reject(lease_id) from queue_pop('renamed');
				select count(*) from qlog_health where finding ~ 'flows|jobs'; select count(*) > 0 from qlog_metrics;
				select count(*) > 0 from qlog_check_setup()}) =~ s/^\n//r,
			"2|1\n0\nt\nt", 'queues and monitoring work');
		like(error_of($db, $_), $outdated, "what would change its rows fails: " . s/\(.*//sr)
		  foreach q{select queue_redrive('renamed', to_queue => 'parts')}, 'select qlog_finish_move()',
		  q{select queue_import('after', json_populate_record(null::qlog_export_row,
			'{"message_id": "0190163d-8694-739b-aea5-966c26f8ad91", "payload": 0}'), null)};

		my $dump = $node->basedir . "/$db.sql";
		command_ok([ 'pg_dump', '-f', $dump, $db ], 'pg_dump works');

		# Some old dumps need their own version first.
		foreach my $first ('', $version eq '1.3' ? q{create extension qlog_jobs version '1.3' cascade} : ())
		{
			$node->sql('drop database if exists restored; create database restored');
			$node->safe_psql('restored', "$first;\n\\i $dump\nalter extension qlog_jobs update");
			is($node->safe_psql('restored', 'select count(*) from qlog_messages; select state, members from job_flows'),
				"2\nopen|1", "the dump is restored whole after '$first'");
		}
		$node->sql('drop database restored');

		$app->value('select 1');
		$node->safe_psql($db, 'begin; alter extension qlog_jobs update; select count(*) from job_flows; rollback');
		is($app->query('select count(*) from job_flows')->{error}, '42883', 'an update that is rolled back opens nothing');
		$app->close_and_wait($PostgreSQL::Test::Utils::timeout_default);
	};
}

subtest 'the floor itself works' => sub {
	$node->sql(old_jobs($node, '3.0', 'cascade'));
	is($node->sql(q{select from queue_push('floor', '1'); select job_ack(lease_id, message_id, '7') from queue_pop('floor');
		select result from job_outcomes}) =~ s/^\n//r, "1\n7", 'an outcome is stored');
};

subtest 'pg_upgrade takes each version' => sub {
	my $new = new_cluster('upgraded', @conf);

	$node->stop;
	is(upgrade($node, $new), '', 'pg_upgrade');
	$new->start;
	$node = $new;
};

foreach my $version (@versions)
{
	subtest "version $version: jobs wait, and go on after the update" => sub {
		my $db = "v$version" =~ tr/./_/r;
		my $worker = QlogWire->to($node, dbname => $db);

		# One failure would make a dead letter. The member of the flow is in the queue already.
		$node->safe_psql($db, q{
			select queue_create(q) from unnest('{outcomes, steps, by_hand}'::text[]) q;
			select queue_set(q, 'retry_limit', '0') from unnest('{outcomes, steps, by_hand, parts}'::text[]) q;
			create function seven() returns int return 7;
			create function stepping(m qlog_message) returns void language plpgsql as $$
				begin perform job_step(m.lease_id, m.message_id, 'one'); end $$;
			select handler_set('steps', 'stepping'), handler_set('parts', 'seven'), handler_set('outcomes', 'seven', workers => 0)});
		like(error_of($db, q{select handler_set('outcomes', outcomes => true)}), $outdated, 'no handler gets outcomes');

		# This is the row of a handler that had outcomes before the upgrade.
		$node->safe_psql($db, q{select oid as jobs from pg_extension where extname = 'qlog_jobs' \gset
			update pg_extension set extversion = '3.0' where oid = :jobs;
			\c
			begin; select handler_set('outcomes', outcomes => true, workers => 1);
			update pg_extension set extversion = } . "'$version'" . q{ where oid = :jobs; commit;
			create function changes_the_catalog() returns int return 1;
			select queue_push(q, '1') from unnest('{outcomes, steps, by_hand}'::text[]) q});
		ok($node->poll_query_until($db, q{select count(*) = 3 from qlog_handlers where held ~ 'ALTER EXTENSION qlog_jobs UPDATE'}),
			'each handler names the command');

		my $job = $worker->value(q{select format('%s, %L', lease_id, message_id) from queue_pop('by_hand')});
		my $failure = $worker->query("select job_ack($job)");
		$worker->value('select queue_fail(' . $job =~ s/,.*//r . ", null, '$failure->{error}', \$\$$failure->{message}\$\$)");

		my ($update) = error_of($db, 'call job_upkeep()') =~ /HINT: .* run (.*)\./;
		$node->safe_psql($db, $update);
		is($worker->value(q{select concat(attempt, job_ack(lease_id, message_id)) from queue_pop('by_hand', wait => '1 min')}),
			11, 'a worker that answers with queue_fail has lost no attempt, and its session notices the update');
		ok($node->poll_query_until($db, q{select count(*) = 1 from qlog_messages where queue in ('outcomes', 'steps', 'parts', 'after')
			and exists (select from queue_peek('after'))}), 'the handlers go on, and the flow finishes');
		is($node->safe_psql($db, q{select queue, attempt, result from job_outcomes where queue <> 'by_hand' order by 1;
				select sum(dead), sum(acked) filter (where queue = 'steps') from qlog_stat_queues where queue <> 'renamed'}),
			"outcomes|1|7\nparts|1|7\n0|1", 'each in its first attempt');
		$worker->close;
		$node->sql("drop database $db with (force)");
	};
}
$node->stop;

done_testing();
