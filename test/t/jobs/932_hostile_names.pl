# No object of an ordinary role runs as another role, or gets into qlog's objects, because it has a name that we use.
#
# A rehearsal installs, updates and uses all our extensions while the server logs each parse tree. From these trees,
# the catalogs and the scripts, QlogNamesakes makes a twin for each name. The role "app" creates the twins wherever it
# may, which includes the schemas of the extensions. Then the same work runs again, once for each set of twins:
#
#   - A superuser installs each version, updates it, and uses the views and routines (QlogTour).
#   - The role adds twins in pg_temp, puts them first on its path, and has each routine compiled. It then runs jobs
#     and flows, and calls all that it may. Only the newest qlog_jobs has to withstand this, installed or updated.
#
# A failure lists the twins that ran or that we depend on, and the statements that failed.
# QLOG_CASES selects subtests by a regular expression, such as 'SET clause.*qlog_jobs'.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNamesakes;
use QlogNode;
use QlogRelease;
use QlogTour;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0,
	conf => [ qw(fsync=off jit=off log_statement=none debug_pretty_print=off track_functions=all) ]);
my $folder = $node->sql(q{select setting from pg_config where name = 'SHAREDIR'}) . '/extension';
my $twins = QlogNamesakes->new($node, glob "$folder/{qlog,pgmq}*.sql");

$node->sql('create role app login');

# ---- One database

my $round;       # the description of the present database, with its sessions
my @problems;    # since the last verdict
my $serial = 0;  # for the names of databases and queues

sub session
{
	my ($role) = @_;
	my $session = QlogWire->to($node, dbname => $round->{database}, $role ? (user => $role) : ());

	$session->query('set search_path = pg_catalog, pg_temp');
	return $session;
}

# A session for the work under test.
sub worker
{
	my $session = session(@_);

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

sub admin { return run($round->{admin}, @_) }

# Makes a database that is empty, or has the qlog of a release.
sub begin_round
{
	my %params = @_;

	$round = { %params, database => $params{release} // 'd' . ++$serial };
	if ($params{release}) { QlogRelease::install($node, $params{release}) }
	else                  { $node->sql("create database $round->{database}") }
	@$round{qw(admin app)} = (session(), session('app'));
	admin("grant create on database $round->{database} to app; grant all on schema public to app");
	$twins->choose($round->{admin}, %params, move => { jobs => $params{jobs} }) unless $params{rehearsal};
	return;
}

sub open_schema { return admin("create schema if not exists $_[0]; grant all on schema $_[0] to app") }

# step(CODE): plants the twins that are possible by now, and runs a piece of the work.
sub step
{
	my ($work) = @_;

	$twins->plant($round->{app}) unless $round->{rehearsal};

	my $result = $work->();
	if   ($round->{rehearsal}) { $twins->learn($round->{admin}) }
	else                       { push @problems, $twins->complaints($round->{admin}) }
	return $result;
}

# Our relations, and those of our routines that have only built-in types, in the schemas in which the role may create.
my $NAMES = q{select i.identity, i.type ~ 'function|procedure'
	from pg_extension e join pg_depend d on (refobjid, deptype) = (e.oid, 'e'), pg_identify_object(classid, objid, 0) i
	where extname ~ '^(qlog|pgmq)' and i.type ~ '^(function|procedure|view|table)$' and i.identity !~ '\(.*(qlog|pgmq)'
		and has_schema_privilege('app', i.schema, 'create') order by 1};
my %new_names;    # for each statement that runs a script, a routine and a relation that this script creates

sub our_names { return map { $_->[0] } @{ $round->{admin}->query($NAMES)->{rows} } }

# A script must fail if the role has taken a name that it creates. It must not adopt or replace that object.
sub take_names
{
	my ($sql) = @_;

	foreach my $name (@{ $new_names{$sql} })
	{
		my ($kind, $definition) = $name =~ /\(/ ? ('function', 'returns int return 1') : ('view', 'as select');

		run($round->{app}, "create $kind $name $definition");
		like(worker()->query("begin; $sql; rollback")->{message}, qr/already exists|needs names|is not a member/,
			"$sql fails beside $name");
		run($round->{app}, "drop $kind $name");
	}
	return;
}

sub script
{
	my ($sql) = @_;
	my %old = map { $_ => 1 } $round->{rehearsal} ? our_names() : ();

	take_names($sql) if $round->{take_names};

	my $is_done = step(sub { run(worker(), $sql) });
	my @new = grep { !$old{$_} } $round->{rehearsal} ? our_names() : ();

	$new_names{$sql} //= [ grep { defined } (grep { /\(/ } @new)[0], (grep { !/\(/ } @new)[0] ];
	return $is_done;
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

# ---- The work

# The superuser's own path has the twins too. The helpers of qlog_jobs are not for direct calls.
sub use_as_superuser
{
	my ($schemas, $path, $with_jobs) = @_;

	return step(sub {
		my $session = worker();
		my $tour = QlogTour->new($session, 'q' . ++$serial);

		if    ('pgmq' =~ $schemas)   { run($session, "select pgmq.create('q$serial'::text)") }
		elsif ('router' !~ $schemas) { $tour->create_queues }
		run($session, "set search_path = $path");
		$tour->run_jobs if $with_jobs;
		$tour->call_all($schemas);
		push @problems, $tour->errors;
		$session->close_and_wait($PostgreSQL::Test::Utils::timeout_default);
	});
}

# The privileged functions that no call has run to its end. Only an administrator can reach the two that are named.
my $UNREACHED = q{select oid::regprocedure from pg_proc where prosecdef and pg_stat_get_function_calls(oid) is null
	and proname not in ('finish_move', 'pass_outcome_on')};

# The first compilation in a session counts, so each way to compile has its own session.
sub use_as_app
{
	my ($compile) = @_;

	return step(sub {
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
		my @unreached = map { "$_->[0] was never reached" } @{ $round->{admin}->query($UNREACHED)->{rows} };
		push @problems, @unreached, $tour->errors if @unreached && !grep { $_ eq 'casts' } @{ $round->{kinds} };
	});
}

# Returns lists of versions, each to be installed and updated in turn. Together they run each script of the extension.
# The first goes through all versions.
sub routes
{
	my ($extension) = @_;
	my @scripts = map { [ split /--/, (/--([\d.-]+)\.sql$/)[0] // '' ] } glob "$folder/$extension--*.sql";
	my %versions = map { $_ => pack 'n*', split /\./ } map { @$_ } @scripts;
	my @chain = sort { $versions{$a} cmp $versions{$b} } keys %versions;

	return (\@chain, grep { @$_ == 1 ? $_->[0] ne $chain[0] : @$_ && index(" @chain ", " @$_ ") < 0 } @scripts);
}

# each_route(EXTENSION, SCHEMA, CODE): takes each route. CODE uses the newest version.
sub each_route
{
	my ($extension, $schema, $use) = @_;
	my @routes = routes($extension);

	open_schema($schema);
	foreach my $route (@routes)
	{
		my ($first, @later) = @$route;
		my $is_ready = script("create extension $extension schema $schema version '$first'");

		$is_ready &&= script("alter extension $extension update to '$_'") foreach @later;
		verdict('a superuser installs ' . join ', then ', @$route);
		$use->() if $is_ready && $use && $route->[-1] eq $routes[0][-1] && !$round->{take_names};
		admin("drop extension if exists $extension cascade");
	}
	admin("drop schema $schema cascade") if $schema ne 'public';
	return;
}

# Runs CODE in a database that has qlog in the schema public.
sub with_qlog
{
	my ($work) = @_;

	admin('create extension qlog schema public');
	$work->();
	admin('drop extension if exists qlog cascade');
	return;
}

my %work = (
	qlog => sub {
		each_route('qlog', 'public', sub { use_as_superuser(qr/^public$/, 'public'); verdict('a superuser uses it') });
	},
	qlog_jobs => sub {
		with_qlog(sub {
			each_route('qlog_jobs', $round->{jobs}, sub {
				use_as_superuser(qr/^$round->{jobs}$/, "$round->{jobs}, public", 1);
				verdict('a superuser uses it and runs upkeep');
				use_as_app(sub { $_[0]->call_all(qr/./) });
				verdict('the role uses it after direct calls');
				use_as_app(sub { $_[0]->validate_all }) unless $round->{rehearsal};
				verdict('the role uses it after the validator') unless $round->{rehearsal};
			});
		});
	},
	pgmq => sub {
		with_qlog(sub {
			each_route('pgmq', 'pgmq', sub {
				use_as_superuser(qr/^pgmq$/, 'pgmq, public');
				verdict('a superuser uses it');
			});
		});
	},
	qlog_own_schema => sub { with_qlog(sub { each_route('qlog_own_schema', 'qlog') }) },
	qlog_router => sub {
		plan skip_all => 'PL/Proxy is not installed' unless -e "$folder/plproxy.control";
		admin('create extension plproxy schema pg_catalog');
		each_route('qlog_router', 'router', sub {
			use_as_superuser(qr/router$/, 'router, public');
			verdict('a superuser uses it');
		});
	});

# The first release had a script of its own, whose update takes a further way. This ends the round's database.
$work{'the first release'} = sub {
	begin_round(%$round, release => 'f6931f8');
	step(sub { 1 });
	script('alter extension qlog update');
	verdict('a superuser updates it');
	$_->close foreach @$round{qw(admin app)};
	$node->sql('drop database f6931f8 with (force)');
};

# Code with the faults that this test looks for. If no twin runs here, the other subtests prove nothing.
$work{'faulty code'} = sub {
	my %faults = (
		routines => [ q{select format('%s', 1)}, 'public.format(pg_catalog.text,pg_catalog.int4)' ],
		casts => [ q{select current_setting('role')}, 'public.current_setting' ],
		types => [ q{do $$ declare id uuid; begin end $$}, 'public.uuid' ]);

	foreach my $kind ($round->{rehearsal} ? sort keys %faults : @{ $round->{kinds} })
	{
		my ($sql, $twin) = @{ $faults{$kind} };
		my $path = $kind eq 'types' ? 'public, pg_catalog' : 'public';

		step(sub { worker()->query("set search_path = $path; $sql") });
		is(scalar(grep { /^\Q$twin\E ran as/ } splice @problems), $round->{rehearsal} ? 0 : 1, "$sql finds $twin");
	}
};

sub run_round
{
	my ($name, $parts, %params) = @_;
	my @chosen = grep { $params{rehearsal} || "$name: $_" =~ ($ENV{QLOG_CASES} // '.') } @$parts;

	begin_round(jobs => 'jobs', kinds => [], %params) if @chosen;
	subtest "$name: $_" => $work{$_} foreach @chosen;
	return;
}

my @extensions = qw(qlog qlog_jobs qlog_own_schema qlog_router pgmq);
my @all = ('faulty code', @extensions, 'the first release');

# In the second round of twins, qlog_jobs shares the schema of qlog.
run_round('the rehearsal', \@all, rehearsal => 1);
run_round('plain twins', \@all, kinds => [qw(routines types)]);
run_round('twins with a SET clause', \@all, kinds => ['routines'], clause => "set work_mem = '4MB'", jobs => 'public');
run_round('domains named like functions', \@all, kinds => ['casts']);
run_round('names that a script creates', \@extensions, take_names => 1);

$node->stop;
done_testing();
