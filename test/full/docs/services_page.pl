# The examples of doc/howto/services.md, and the embeddings and webhooks of doc/examples, do what they say, in Python and Node.js, against a service that bans.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use JSON::PP 'decode_json';
use List::Util 'uniq';
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogWire;
use Test::More;

my $page = 'doc/howto/services.md';
my $inputs = $ENV{TEST_INPUTS};
my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'max_connections = 50' ]);
my ($dir, $port) = (PostgreSQL::Test::Utils::tempdir, PostgreSQL::Test::Cluster::get_free_port());
my %programs = (python => [qw(python3 -B -c)], js => [qw(node --input-type=module -e)]);
my ($service, @runners);

END { local $? = $?; $_->kill_kill(grace => 1) foreach grep {defined} $service, @runners; }

mkdir "$dir/node_modules";
symlink "$inputs/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;
$service = IPC::Run::start([ 'python3', "$inputs/test/clients/service.py", $port, $dir ], '<', \undef);
$node->wait_until(sub { -e "$dir/calls" }, 'the service');

local @ENV{qw(PGHOST PGPORT PYTHONPATH)} = ($node->host, $node->port, "$inputs/doc/clients/python");
local @ENV{qw(EMBED_URL MAPS_URL no_proxy)} = ("http://127.0.0.1:$port/embed", "http://127.0.0.1:$port/maps", '127.0.0.1');

# Starts the worker of an example, or else that of the page.
sub start_runner
{
	my ($language, $example) = @_;
	my ($block) = $example ? example_block($example . ($language eq 'js' ? '.mjs' : '.py')) : page_blocks($page, $language);

	local @ENV{qw(PGDATABASE PGUSER)} = ($language, 'app');
	push @runners, IPC::Run::start([ @{ $programs{$language} }, $block->{code} ], '<', \undef, '>>', "$dir/$language.out", '2>>', "$dir/$language.log", init => sub { chdir $dir });
	return;
}

sub stop_runners
{
	$_->kill_kill(grace => 1) foreach splice @runners;
	unlink "$dir/calls", "$dir/gate";
	append_to_file("$dir/calls", '');
	return;
}

sub calls { return map { decode_json($_) } slurp_file("$dir/calls") =~ /^(.*)\n/mg }

sub await
{
	my ($db, $condition) = @_;

	return $node->wait_until(sub { $db->value("select $condition") eq 't' }, $condition);
}

my $is_empty = q{depth = 0 from qlog_stat_queues where queue = 'embed'};

foreach my $language (sort keys %programs)
{
	page_database($node, $language);
	block_sql_ok($node, $language, example_block('embeddings.sql'), 'app');

	my $db = QlogWire->to($node, dbname => $language, user => 'app');

	# Without retries, a refusal that cost an attempt would make dead letters.
	$db->value(q{select queue_set('embed', 'retry_limit', '0')});
	await($db, q{ready = 301 from qlog_stat_queues where queue = 'embed'});
	append_to_file("$dir/ban", '');

	my $start = $db->value('select now()');

	start_runner($language, 'embeddings');
	await($db, $is_empty);

	my @calls = calls();
	my @served = map { $_->{texts} } grep { !$_->{is_refused} } @calls;

	is($db->value('select count(*) from embeddings join documents using (id) where (vector ->> 0)::int = length(body)'),
		301, "$language: each document has the vector of its last text");
	is(@calls - @served, 1, "$language: one call is refused");
	like(slurp_file("$dir/$language.log"), qr/a batch of \d+ messages was refused: queue "embed":.*HTTP 429/, "$language: the log blames no single message");
	cmp_ok(scalar @served, '<=', 8, "$language: the batches are full");
	ok((grep { $_ eq 'the final text' } map { @{ $_->{texts} } } @calls[ 0 .. 2 ]), "$language: Bob does not wait for all of Ann's");
	is($db->value("select at >= timestamptz '$start' + $#calls * interval '1 s' from service_turn"), 't', "$language: each call takes a turn");

	$db->value(q{update documents set body = 'slow' where id = 1});
	$node->wait_until(sub { slurp_file("$dir/calls") =~ /slow/ }, 'the slow call');
	$db->value(q{update documents set body = 'the newer text' where id = 1});
	start_runner($language, 'embeddings');
	await($db, '(vector ->> 0)::int = 14 from embeddings where id = 1');

	# The older job's INSERT locks the row, whether or not it changes it.
	my $row = 'xmin || $$ $$ || xmax from embeddings where id = 1';
	my $before = $db->value("select $row");

	append_to_file("$dir/gate", '');
	await($db, "'$before' <> $row");
	is($db->value('select vector ->> 0 from embeddings where id = 1'), 14, "$language: a replaced job that ends last leaves the newer result");
	stop_runners();

	$db->value(q{update documents set body = 'a dead draft' where id = 3});
	await($db, q{count(queue_reject(lease_id, array[message_id])) filter (where payload ->> 'id' = '3') = 1
		from queue_pop('embed', partition => 'ann')});
	start_runner($language, 'embeddings');
	$db->value(q{update documents set body = 'newer' where id = 3});
	await($db, '(vector ->> 0)::int = 5 from embeddings where id = 3');
	is($db->value(q{select queue_redrive('embed') >= 1}), 't', "$language: a dead letter is redriven");
	await($db, $is_empty);
	is($db->value('select vector ->> 0 from embeddings where id = 3'), 5, "$language: it leaves the newer result too");
	stop_runners();

	local $ENV{EMBED_URL} = "http://127.0.0.1:$port/moved/301";
	$db->value(q{update documents set body = 'redirected' where id = 3});
	start_runner($language, 'embeddings');
	await($db, q{count(*) = 0 from qlog_messages where queue = 'embed' and state <> 'dead'});
	like($db->value(q{select string_agg(reason, '') from qlog_dead_letters where payload ->> 'body' = 'redirected'}),
		qr/HTTP (Error )?301/, "$language: a redirect fails the job");
	is($db->value('select vector ->> 0 from embeddings where id = 3'), 5, "$language: and stores nothing");
	stop_runners();
}

my $db = QlogWire->to($node, dbname => 'python', user => 'app');

subtest 'the trigger works for any role' => sub {
	$node->safe_psql('python', q{create role web login; grant select, update on documents to web; select queue_grant('embed', 'web', 'push')});

	my $web = QlogWire->to($node, dbname => 'python', user => 'web');
	my $edit = q{update documents set body = 'edited' where id = 2};

	$db->value($edit);
	is($web->query($edit)->{error}, undef, "a role replaces the job of another's edit");
	$db->value('alter function ask_for_embedding security invoker');
	is($web->query($edit)->{error}, '42501', 'without SECURITY DEFINER it cannot');
};

my ($list, $resume, $give_up) = (split /^-- .*\n/m, example_block('webhooks.sql')->{code})[ -3 .. -1 ];

# Returns the numbers of the events that a receiver has taken, or else refused.
sub events_of
{
	my ($receiver, $is_refused) = @_;

	return join ' ', map { $_->{texts}[0] } grep { $_->{path} eq "/hook/$receiver" && !$_->{is_refused} == !$is_refused } calls();
}

foreach my $language (sort keys %programs)
{
	my $db = QlogWire->to($node, dbname => $language, user => 'app');
	my $add = sub {
		my ($receiver, $path, $events) = @_;

		$db->value("insert into receivers values ('$receiver', 'http://127.0.0.1:$port/$path') on conflict do nothing");
		$db->value("select count(queue_push('webhooks', json_build_array(n::text), '$receiver')) from generate_series($events) as n");
	};
	my $disabled = 'coalesce(string_agg(id || $$ $$ || missed, $$, $$ order by id), $$none$$) from (' . $list =~ s/;\s*\z//r . ') as listed';

	block_sql_ok($node, $language, example_block('webhooks.sql'), 'app');

	# The example's own receiver does not exist.
	$db->value('delete from receivers');
	subtest "$language: webhooks" => sub {
		append_to_file("$dir/$_->[0].status", $_->[1]) foreach [ flaky => 500 ], [ shop => 410 ], [ silent => 503 ];
		$add->($_, "hook/$_", '1, 5') foreach qw(good flaky shop silent);
		$add->('down', 'down', '1, 5');
		$db->value(q{update receivers set failing_since = now() - interval '73 h' where id = 'silent'});
		start_runner($language, 'webhooks');
		await($db, "'shop 5, silent 5' = $disabled");
		$node->wait_until(sub { events_of('flaky', 1) =~ /1 1/ && events_of('good') =~ /5/ }, 'a retry');
		is(events_of('good'), '1 2 3 4 5', 'the failing receivers hold up no other');
		is(scalar(grep { $_->{path} eq '/down' } calls()), 1, 'a receiver that asks for a long wait gets one call');
		is(events_of('flaky', 1) =~ s/1 ?//gr, '', 'no event passes a failing one');
		is(scalar(uniq map { $_->{id} } grep { $_->{path} eq '/hook/flaky' } calls()), 1, 'a retry has the same id');

		my ($pauses, $errors) = split /;\n/, (page_blocks("$page#see-who-waits-and-end-the-wait", 'sql'))[0]{code};

		is($db->value("select count(*) from ($pauses) as paused where partition = 'down'"), 1, 'the page shows a key that waits');
		is($db->value("select count(*) from ($errors) as errors where last_error ~ '429'"), 1, 'and what it has said');

		unlink "$dir/flaky.status";
		await($db, q{error is null and failing_since is null from receivers where id = 'flaky'});
		$node->wait_until(sub { events_of('flaky') =~ /5/ }, 'the mended receiver');
		is(events_of('flaky'), '1 2 3 4 5', 'a receiver that is back gets its events in order');

		$add->('shop', 'hook/shop', '6, 8');
		is($db->value("select $disabled"), 'shop 8, silent 5', 'the events of a disabled receiver collect');
		is(events_of('shop', 1) . ' ' . events_of('silent', 1), '1 1', 'and it gets no more calls');
		is($db->value(q{select count(*) from qlog_health where queue = 'webhooks' and severity <> 'info'}), 0, 'there is no alert');
		unlink "$dir/shop.status", "$dir/silent.status";
		$db->value($resume);
		$node->wait_until(sub { events_of('shop') =~ /8/ }, 'the replay');
		is(events_of('shop'), '1 2 3 4 5 6 7 8', 'after the resume it gets all that it has missed, in order');
		$db->value($give_up =~ s/shop/silent/r);
		is($db->value("select $disabled") . events_of('silent'), 'none', 'a receiver that is given up gets nothing');
		stop_runners();
	};

	subtest "$language: a webhook that is redirected keeps its event" => sub {
		my $moved = q{from qlog_messages where queue = 'webhooks' and partition ~ '^30'};

		$add->($_, "moved/$_", '1, 1') foreach 301, 302, 303, 307, 308;
		start_runner($language, 'webhooks');
		await($db, "count(*) = 0 $moved and last_error is null");
		is($db->value("select count(*) $moved and last_error ~ ('HTTP (Error )?' || partition)"), 5, 'each job has failed, and names the status');
		stop_runners();
	};
}

page_database($node, 'page');
page_sql_ok($node, 'page', $page, 'app');

foreach my $language (sort keys %programs)
{
	my $db = QlogWire->to($node, dbname => $language, user => 'app');

	$db->value(q{select queue_create('places', '{"retry_limit": 0}'), queue_push('places', '7')});
	append_to_file("$dir/ban", '');
	start_runner($language);
	await($db, q{count(*) = 0 from qlog_messages where queue = 'places' and state <> 'dead'});
	stop_runners();
	ok(!-e "$dir/ban", "$language: the page's worker has met the ban");
	is(slurp_file("$dir/$language.out"), "[[0]]\n", "$language: its job has waited, and lost no attempt");
}
$node->stop;

done_testing();
