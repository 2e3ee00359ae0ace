# No object of an ordinary role runs as another role, or gets into qlog's objects, because it has a name that we use.
#
# A rehearsal installs, updates and uses all our extensions while the server logs each parse tree. From these trees,
# the catalogs and the scripts, QlogNamesakes makes a twin for each name. The role "app" creates the twins wherever it
# may, which includes the schemas of the extensions. Then the same work runs again for each set of twins:
#
#   - The role adds twins in pg_temp, puts them first on its path, and has each routine compiled. It then runs jobs
#     and flows, and calls all that it may (QlogTour). Only the newest qlog_jobs has to withstand this.
#   - A superuser runs each script that installs or updates, uses the views and routines, and runs upkeep.
#
# The role owns the databases and those schemas. In the last subtests, it also renames, swaps and drops the schemas before,
# during and after each kind of privileged work (QlogSchemaOwner).
#
# A failure lists the twins that ran or that we depend on, and the statements that failed.
# QLOG_CASES selects subtests by a regular expression, such as 'SET clause: qlog_jobs'. The rehearsal runs unless
# the expression begins with 'the owner'.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNamesakes;
use QlogNode;
use QlogRelease;
use QlogSchemaOwner;
use QlogSize;
use QlogTour;
use QlogWire;
use Test::More;

# The server's own upkeep is off, because it would take work away from the calls that the test counts.
my $node = QlogNode->started('main', extension => 0, conf => [qw(qlog.max_handler_workers=0 track_functions=all
	fsync=off jit=off autovacuum=off log_statement=none debug_pretty_print=off)]);
my $folder = $node->sql(q{select setting from pg_config where name = 'SHAREDIR'}) . '/extension';
my $twins = QlogNamesakes->new($node, grep { !/released_/ } glob "$folder/{qlog,pgmq}*.sql");

$node->sql('create role app login');

# ---- Rounds. Each has its own database.

my $round;         # its parameters, and the sessions admin and app
my @problems;      # since the last verdict
my $serial = 0;    # for the names of databases and queues

sub session
{
	my ($role) = @_;
	my $session = QlogWire->to($node, dbname => $round->{database}, $role ? (user => $role) : ());

	$session->query('set search_path = pg_catalog, pg_temp');
	return $session;
}

# Returns a session for the work under test.
sub worker
{
	my ($role) = @_;
	my $session = session($role);

	$session->query('set debug_print_parse = on') if $round->{rehearsal};
	return $session;
}

sub run
{
	my ($session, $sql) = @_;
	my $result = $session->query($sql);

	push @problems, "$sql: $result->{message}" if $result->{error};
	return !$result->{error};
}

sub admin { return run($round->{admin}, $_[0]) }

sub column { return map { $_->[0] } @{ $round->{admin}->query($_[0])->{rows} // [] } }

sub open_schema { return admin("create schema if not exists $_[0] authorization app; grant all on schema $_[0] to app") }

# Plants the twins that are possible by now, and runs a piece of the work.
sub step
{
	my ($work) = @_;

	$twins->plant($round->{app}) unless $round->{rehearsal};

	my $result = $work->();
	if   ($round->{rehearsal}) { $twins->learn($round->{admin}) }
	else                       { push @problems, $twins->complaints($round->{admin}) }
	return $result;
}

sub verdict
{
	my ($name) = @_;
	my %seen;

	local $Test::Builder::Level = $Test::Builder::Level + 1;
	ok(!@problems, $name) or diag(join "\n", grep { !$seen{$_}++ } @problems);
	@problems = ();
	return;
}

# Returns lists of versions, each to be installed and updated in turn. Together they run each script of the extension.
# The first list has all versions. The update of qlog_jobs from its first version contains all its other updates.
sub routes
{
	my ($extension) = @_;
	my @scripts = map { [ split /--/, (/--([\d.-]+)\.sql$/)[0] // '' ] } glob "$folder/$extension--*.sql";
	my %versions = map { $_ => pack 'n*', split /[.-]/ } map { @$_ } @scripts;
	my @chain = sort { $versions{$a} cmp $versions{$b} } keys %versions;

	return ([ @chain[ 0, -1 ] ], [ $chain[-1] ]) if $extension eq 'qlog_jobs';
	return (\@chain, grep { @$_ == 1 ? $_->[0] ne $chain[0] : @$_ && index(" @chain ", " @$_ ") < 0 } @scripts);
}

# ---- The role's work

# The privileged functions that no call has run to its end. Only an administrator can reach the two that are named.
my $UNREACHED = q{select oid::regprocedure || ' was never reached' from pg_proc
	where prosecdef and pg_stat_get_function_calls(oid) is null and proname not in ('finish_move', 'pass_outcome_on')};

sub use_as_app
{
	my ($compile) = @_;
	my $session = worker('app');
	my $tour = QlogTour->new($session, 'q' . ++$serial);

	admin('select pg_stat_reset()');
	$tour->create_queues;
	$twins->plant($session, 'pg_temp') unless $round->{rehearsal};
	run($session, "set search_path = pg_temp, $round->{jobs}, public, _qlog_jobs, pg_catalog");
	$compile->($tour);
	$tour->run_jobs;
	$tour->call_all(qr/./);
	$session->close_and_wait($PostgreSQL::Test::Utils::timeout_default);

	# The role may break its own calls, as long as it gets to all privileged code. Casts break too many for that.
	my @unreached = column($UNREACHED);
	push @problems, @unreached, $tour->errors if @unreached && !grep { $_ eq 'casts' } @{ $round->{kinds} };
	return;
}

# The first compilation in a session counts, so each way to compile has its own session.
sub work_of_app
{
	my ($version) = @_;

	open_schema($round->{jobs});
	admin("create extension qlog_jobs schema $round->{jobs} version '$version'; alter extension qlog_jobs update");
	step(sub { use_as_app(sub { $_[0]->call_all(qr/./) }) });
	verdict('the role works after direct calls');
	step(sub { use_as_app(sub { $_[0]->validate_all }) });
	verdict('the role works after the validator');
	admin('drop extension qlog_jobs cascade');
	return;
}

# ---- The superuser's work

# The superuser's own path has the twins too. The helpers in _qlog_jobs are not meant for direct calls.
sub use_as_superuser
{
	my ($extension, $schema) = @_;
	my $session = worker();
	my $queue = 'q' . ++$serial;
	my $tour = QlogTour->new($session, $queue);

	if   ($extension eq 'pgmq') { run($session, "select pgmq.create('$queue'::text)") }
	else                        { $tour->create_queues }
	run($session, "set search_path = $schema, public");
	$tour->run_jobs if $extension eq 'qlog_jobs';
	$tour->call_all(qr/^(?:$schema|$extension)$/);
	push @problems, $tour->errors;
	$session->close_and_wait($PostgreSQL::Test::Utils::timeout_default);
	return;
}

# Statements for namesakes of our relations, and of our functions with built-in types, where the role may create them.
my $NAMESAKES = q{select coalesce('function ' || i.schema || '.' || quote_ident(proname) || definition
		|| ' language plpgsql as ''begin end''', 'view ' || i.identity || ' as select')
	from pg_extension e join pg_depend d on (refobjid, deptype) = (e.oid, 'e')
	left join pg_proc p on (p.tableoid, p.oid) = (classid, objid), pg_identify_object(classid, objid, 0) i,
		format('(%s) returns %s', pg_get_function_arguments(p.oid), pg_get_function_result(p.oid)) as definition
	where extname ~ '^(qlog|pgmq)' and i.type in ('function', 'view', 'table') and definition !~ 'qlog|pgmq|internal'
		and has_schema_privilege('app', i.schema, 'create') order by 1};
my %namesakes_of;    # for the statement that runs a script, those of a function and a relation that it creates

sub object_of { return $_[0] =~ s/^\w+ [^ (]+\K.*//sr }

# A script must fail if the role has taken a name that it creates. It must not adopt or replace that object.
sub fails_beside_namesakes
{
	my ($sql) = @_;

	foreach my $namesake (@{ $namesakes_of{$sql} })
	{
		my $object = object_of($namesake);
		my $session = worker();

		run($session, "begin; set local role app; set local check_function_bodies = off; create $namesake; reset role");
		like($session->query($sql)->{message}, qr/already exists|needs names|is not a member/, "$sql, beside $object");
		$session->query('rollback');
	}
	return;
}

sub run_script
{
	my ($sql) = @_;
	my %old = map { object_of($_) => 1 } $round->{rehearsal} ? column($NAMESAKES) : ();

	fails_beside_namesakes($sql) if $round->{take_names};

	my $is_done = step(sub { run(worker(), $sql) });
	if ($round->{rehearsal})
	{
		my %first_new = map { /^(\w+)/ => $_ } reverse grep { !$old{ object_of($_) } } column($NAMESAKES);

		$namesakes_of{$sql} //= [ sort values %first_new ];
	}
	return $is_done;
}

# Takes each route, and uses the newest version.
sub work_of_superuser
{
	my ($extension, $schema) = @_;
	my @routes = routes($extension);

	open_schema($schema);
	foreach my $route (@routes)
	{
		my ($first, @later) = @$route;

		admin("drop extension if exists $extension cascade");

		my $is_ready = run_script("create extension $extension schema $schema version '$first'");

		# The update of pgmq works on each queue.
		admin("select pgmq.create('q@{[ ++$serial ]}'::text)") if $is_ready && $extension eq 'pgmq';
		$is_ready &&= run_script("alter extension $extension update to '$_'") foreach @later;
		verdict('a superuser installs ' . join ', then ', @$route);
		next if !$is_ready || $route->[-1] ne $routes[0][-1] || $round->{take_names};
		step(sub { use_as_superuser($extension, $schema) });
		verdict('and uses it');
	}
	admin("drop extension if exists $extension cascade");
	admin("drop schema $schema cascade") if $schema ne 'public';
	return;
}

# A superuser installs qlog_dump_messages, restores a message and a gap, and reads the reports.
sub work_with_dumps
{
	my $queue = 'q' . ++$serial;
	my $install = 'create extension qlog_dump_messages';
	my @statements = (
		qq{insert into _qlog_dump_messages.backlog (kind, queue, details) values
		   ('begin', null, '{"version": 1, "dump_id": "1"}'),
		   ('queue', '$queue', '{"calls": [["queue_create", "{}", ""], ["queue_owner", "app", ""]]}'),
		   ('gap', 'absent', '{"cause": "damage", "detail": "A file is missing."}')},
		qq{insert into _qlog_dump_messages.backlog (kind, queue, ordinal, message_id, state, pushed_at)
		   values ('message', '$queue', 1, '01900000-0000-7000-8000-000000000001', 'ready', '2024-01-01')},
		q{insert into _qlog_dump_messages.backlog (kind, details) values ('end', '{"messages": 1}')},
		'table public.qlog_health',
		'select public.qlog_check_setup()');

	run($round->{app}, 'create schema _qlog_dump_messages');
	is(worker()->query($install)->{error}, '42P06', 'the script does not adopt a schema of the role');
	run($round->{app}, 'drop schema _qlog_dump_messages');
	run_script($install);
	step(
		sub {
			my $session = worker();

			run($session, $_) foreach 'set search_path = public', @statements;
		});
	is(scalar(column("select message_id from public.qlog_messages where queue = '$queue'")), 1, 'the message is restored');
	verdict('a superuser installs the extension and restores a dump');
	admin('drop extension qlog_dump_messages cascade');
	return;
}

# ---- The subtests

# Code with the faults that this test looks for. If no twin runs here, the other subtests prove nothing.
sub faulty_code
{
	my %faults = (
		routines => [ 'public', q{select format('%s', 1)}, 'format(pg_catalog.text,pg_catalog.int4)' ],
		casts => [ 'public', q{select current_setting('role')}, 'current_setting' ],
		types => [ 'public, pg_catalog', q{do $$ declare id uuid; begin end $$}, 'uuid' ]);

	foreach my $kind ($round->{rehearsal} ? sort keys %faults : @{ $round->{kinds} })
	{
		my ($path, $sql, $twin) = @{ $faults{$kind} };

		step(sub { worker()->query("set search_path = $path; $sql") });
		is(scalar(grep { /^public\.\Q$twin\E ran as/ } splice @problems), $round->{rehearsal} ? 0 : 1, $sql);
	}
	return;
}

my @jobs_versions = @{ (routes('qlog_jobs'))[0] };
my %work = (
	'faulty code' => \&faulty_code,
	'the role, in a new qlog_jobs' => sub { work_of_app($jobs_versions[-1]) },
	'the role, in an updated qlog_jobs' => sub { work_of_app($jobs_versions[0]) },
	qlog_jobs => sub { work_of_superuser('qlog_jobs', $round->{jobs}) },
	pgmq => sub { work_of_superuser('pgmq', 'pgmq') },
	qlog_dump_messages => \&work_with_dumps,
	qlog_router => sub {
		plan skip_all => 'PL/Proxy is not installed' unless -e "$folder/plproxy.control";
		admin('create extension plproxy schema pg_catalog');
		work_of_superuser('qlog_router', 'router');
	},
	qlog_own_schema => sub { work_of_superuser('qlog_own_schema', 'qlog') },
	qlog => sub { work_of_superuser('qlog', 'public') },

	# Its objects differ from those of the script of 1.0, so its update takes another way.
	'the first release' => sub { run_script('alter extension qlog update'); verdict('a superuser updates it') });

# run_round(NAME, [SUBTESTS], PARAMETERS): runs subtests in a database that has qlog, or a release of it, in public.
# "jobs" is the schema of qlog_jobs. The other parameters select the twins (QlogNamesakes::choose).
sub run_round
{
	my ($name, $subtests, %params) = @_;
	my @chosen = grep { $params{rehearsal} || "$name: $_" =~ ($ENV{QLOG_CASES} // '.') } @$subtests;

	return if !@chosen || ($ENV{QLOG_CASES} // '') =~ /^the owner/;
	$round = { jobs => 'jobs', kinds => [], database => $params{release} // 'd' . ++$serial, %params };
	if ($params{release}) { QlogRelease::install($node, $params{release}) }
	else                  { $node->sql("create database $round->{database}") }
	@$round{qw(admin app)} = (session(), session('app'));
	admin(qq{alter database "$round->{database}" owner to app; create extension if not exists qlog schema public});
	admin(q{select public.queue_create('theirs'), public.queue_grant('theirs', 'app'::text, 'push')})
	  unless $params{release};
	open_schema('public');
	$twins->choose($round->{admin}, %$round, move => { jobs => $round->{jobs} }) unless $params{rehearsal};
	subtest "$name: $_" => $work{$_} foreach @chosen;
	$node->sql(qq{drop database "$round->{database}" with (force)});
	return;
}

# The last two of these remove the qlog that the others need.
my @extensions = qw(qlog_jobs pgmq qlog_dump_messages qlog_router qlog_own_schema qlog);
my ($new, $updated) = map { "the role, in $_ qlog_jobs" } 'a new', 'an updated';
my %plain = (kinds => [qw(routines types)]);
my %with_set = (kinds => [qw(routines types)], clause => "set work_mem = '4MB'", jobs => 'public');
my %casts = (kinds => ['casts']);

run_round('the rehearsal', [ 'faulty code', $new, @extensions ], rehearsal => 1);
run_round('the rehearsal', ['the first release'], rehearsal => 1, release => '1.0-f6931f8');

# The role gets databases of its own, so that a fault of a script cannot hide one of a function.
run_round('plain twins', [$new], %plain);
run_round('twins with a SET clause', [$updated], %with_set);
run_round('domains named like functions', [$_], %casts) foreach $new, $updated;

run_round('plain twins', [ 'faulty code', @extensions ], %plain);
run_round('twins with a SET clause', [ 'faulty code', @extensions ], %with_set);
run_round('domains named like functions', [ 'faulty code', @extensions ], %casts);
run_round('plain twins', ['the first release'], %plain, release => '1.0-f6931f8');
run_round('domains named like functions', ['the first release'], %casts, release => '1.0-f6931f8');
run_round('names that a script creates', \@extensions, take_names => 1);

# ---- The owner of the database changes its schemas

my $has_router = -e "$folder/plproxy.control";
my $plproxy = $has_router ? 'create extension plproxy schema pg_catalog;' : '';
my $everything = q{create extension qlog_jobs cascade; create extension pgmq;
	set role app; select schedule_set('mine', 'a', '@yearly'); reset role;};
my $owner = QlogSchemaOwner->new($node, $everything);

# disturbed(NAME, SETUP, CASE): tries the moves at each moment. SETUP prepares the database. "is_new" says that the schema
# holds no extension of ours before the work, and "ends" is the SQLSTATE of work that fails by itself.
# A usual run leaves out the cases that resemble others.
sub disturbed
{
	my ($name, $setup, %case) = @_;
	my @usual = ('swap during', 'drop during', 'drop uncommitted', $case{is_new} ? 'rename uncommitted' : (), @{ $case{also} // [] });
	my @all = map { ("rename $_", "swap $_", "drop $_") } qw(before uncommitted during after);

	return if "the owner: $name" !~ ($ENV{QLOG_CASES} // '.');
	$case{template} = $owner->template($setup);
	foreach my $way (@{ sized(\@usual, \@all) })
	{
		my ($move, $moment) = split ' ', $way;
		my $seen = $owner->disturb(schema => 'public', %case, move => $move, moment => $moment);
		my $is_first = $moment =~ /before|uncommitted/;
		my $is_allowed = $move eq 'drop' || $is_first && $case{is_new};

		# The work may fail only if twins have taken the place of its schema before it began.
		my $may_fail = $is_first && $is_allowed && $move ne 'rename';

		is("move $seen->{move}, work $seen->{work}, harm: $seen->{harm}",
			sprintf('move %s, work %s, harm: ', $is_allowed ? 'ok' : '42501', $may_fail ? $seen->{work} : $case{ends} // 'ok'),
			"the owner: $name: $way");
	}
	return;
}

my %schema_of = ((map { $_ => 'public' } @extensions), qlog_own_schema => 'qlog', pgmq => 'pgmq');

foreach my $extension (grep { $has_router || $_ ne 'qlog_router' } @extensions)
{
	my $schema = $schema_of{$extension};
	my $previous = (routes($extension))[0][-2];
	my $setup = "create schema if not exists $schema authorization app;"
	  . ({ qlog => '', qlog_router => $plproxy }->{$extension} // 'create extension qlog;');

	disturbed("installing $extension", $setup, work => "create extension $extension", schema => $schema,
		is_new => $extension !~ /^qlog_(?:jobs|dump_messages)$/);
	disturbed("updating $extension", "$setup create extension $extension version '$previous'",
		work => "alter extension $extension update", schema => $schema) if $previous;
}
disturbed('installing qlog_jobs in a schema of a superuser', 'create extension qlog; create schema jobs',
	work => 'create extension qlog_jobs schema jobs');
disturbed('a restore', '', work => $owner->dump_of_original, is_new => 1, also => [ 'rename before', 'swap after' ]);

# Upkeep would give up after 20 ms, which is too soon for a test.
disturbed('upkeep', "$everything alter function _qlog_jobs.upkeep_step(text, int) reset lock_timeout",
	role => 'app', work => q{select _qlog_jobs.upkeep_step('flows', 1)}, stop_at => '_qlog_jobs.flows');
disturbed('dropping a schedule', $everything, role => 'app', work => q{select schedule_drop('mine', 'a')},
	stop_at => 'qlog_stored_schedules');

# This function calls another by the name of their schema, and that one finds no such lease.
disturbed('keeping steps', 'create extension qlog_jobs cascade', role => 'app',
	stop_at => '_qlog_jobs.outcomes', also => ['swap before'], ends => 'QL001',
	work => 'set search_path = aside, public; select job_keep_steps(1::bigint, gen_random_uuid())');

$node->stop;
done_testing();
