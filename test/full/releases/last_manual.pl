# The examples of the last release's manual, in SQL, Python and Node.js, run on today's server and packages, and print what they say.
# An example may fail only if test/releases/manual/exceptions.txt names its row in this release's page of doc/upgrading.
# Needs the last release's manual
# Needs: python3-psycopg python3-psycopg2 python3-sqlalchemy python3-django python3-celery tzdata
# Needs from npm: pg@8 lossless-json@4.3.4 knex@3.3.0 drizzle-orm@0.45.4
# Needs from conda-forge: python=3.12 psycopg=3.3.3 django=6.0.3
#
# Each page gets a new database for each language, installed as that release's README says. test/releases/manual/readers.pl has what a page
# leaves to its reader. QLOG_CASES selects pages by a pattern.

use strict;
use warnings;

use File::Find 'find';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test2::API 'intercept';
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my $released = "$inputs/released";

plan skip_all => 'the last release comes from the git history' unless -d $released;

QlogNode::plain_layout();
QlogNode::default_memory();

my $dir = PostgreSQL::Test::Utils::tempdir;
my $readers = do "$inputs/test/releases/manual/readers.pl" or die "readers.pl: $@$!";
my %exceptions = slurp_file("$inputs/test/releases/manual/exceptions.txt") =~ /^([^#\s]\S*)[ \t]*(.*)$/mg;
my (%examples_in, %was_tried, $node, $program);
my $servers = 0;

END { local $? = $?; $program->kill_kill(grace => 1) if $program; }

mkdir "$dir/node_modules";
symlink "$inputs/doc/clients/node", "$dir/node_modules/qlog-pg" or die $!;

sub blocks_of
{
	my ($page, $language) = @_;
	local $ENV{TEST_INPUTS} = $released;

	return slurp_file("$released/$page") =~ /^```$language$/m ? page_blocks($page, $language) : ();
}

sub as_app { return $node->safe_psql('shop', $_[0], extra_params => [qw(-U app)]) }

sub new_server
{
	$node->stop if $node;
	return $node = QlogNode->started('main' . ++$servers, extension => 0, conf => [ 'fsync = off', 'wal_level = replica', 'qlog.scrub_interval = 0' ]);
}

# Several pages create a role of the same name.
sub new_database
{
	my ($reader) = @_;

	new_server() if !$node || $reader->{new_server};
	local $ENV{TEST_INPUTS} = $released;
	$node->sql('set client_min_messages = warning; drop database if exists shop (force)');
	$node->sql("drop role $_") foreach split /\n/, $node->sql(q{select oid::regrole from pg_roles where rolname !~ '^pg_' and rolname <> current_user});
	page_database($node, 'shop');
	$node->safe_psql('shop', $reader->{setup}) if $reader->{setup};
	$reader->{prepare}->($node) if $reader->{prepare};
	return;
}

# What the reader knows about this block.
sub notes_on
{
	my ($block, $reader) = @_;
	my ($notes) = grep { $block->{code} =~ $_->{block} } @{ $reader->{blocks} // [] };

	$notes->{is_used} = 1 if $notes;
	return $notes // {};
}

# Each of these two runs a block, and returns what went wrong.
sub fault_of_sql
{
	my ($block, $reader, $notes) = @_;

	as_app($notes->{sql}) if $notes->{sql};

	my $events = intercept { block_sql_ok($node, 'shop', $block, $reader->{as_superuser} ? undef : 'app') };

	return '' unless grep { $_->causes_fail } @$events;
	return join "\n", 'it has failed:', map { $_->{details} } map { @{ $_->facet_data->{info} // [] } } @$events;
}

sub fault_of_program
{
	my ($block, $language, $notes) = @_;
	my $code = join "\n", $notes->{before} // '', $block->{code}, $notes->{after} // '';
	my $python = $notes->{needs_conda} ? "$ENV{TEST_CONDA}/bin/python" : 'python3';
	my @command = $language eq 'python' ? ($python, '-uc') : qw(node --input-type=module -e);
	my ($printed, $errors) = ('', '');

	as_app($notes->{sql}) if $notes->{sql};
	local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PYTHONPATH)} = ($node->host, $node->port, 'app', 'shop', "$inputs/doc/clients/python");
	$program = IPC::Run::start([ @command, $code ], '<', \undef, '>', \$printed, '2>', \$errors, init => sub { chdir $dir });

	# A worker runs until it has done its work, and any other program to its end.
	my $has_worked = sub { $notes->{until} && as_app("select $notes->{until}") eq 't' };
	my $is_in_time = eval { $node->wait_until(sub { $program->pump_nb; !$program->pumpable || $has_worked->() }, $block->{place}) };
	my $has_ended = !$program->pumpable;
	my $has_succeeded = $has_ended ? $program->finish : $is_in_time;

	$program->kill_kill(grace => 1) unless $has_ended;
	undef $program;
	return "it has failed:\n$errors" if !$has_succeeded || ($has_ended && $notes->{until});
	return "it has printed:\n$printed" if !$notes->{until} && $printed ne $block->{output};
	return '';
}

sub judge
{
	my ($block, $language, $fault) = @_;
	my $place = $block->{place};

	$was_tried{$place} = 1;
	$examples_in{$language}++;
	return isnt($fault, '', "$place still needs its exception") if exists $exceptions{$place};
	return is($fault, '', "$place works");
}

# The SQL of a page sets the scene for its programs, so it runs again for each language.
sub try_page
{
	my ($page) = @_;
	my $reader = $readers->{$page} // {};
	my $is_runnable = sub { my $notes = notes_on($_, $reader); !$notes->{not_run} && ($ENV{TEST_CONDA} || !$notes->{needs_conda}) };

	foreach my $language (qw(sql python js))
	{
		my @blocks = grep { $is_runnable->() } blocks_of($page, $language) or next;

		new_database($reader);
		foreach my $block (grep { $is_runnable->() } blocks_of($page, 'sql'))
		{
			my $fault = fault_of_sql($block, $reader, notes_on($block, $reader));

			judge($block, 'sql', $fault) if $language eq 'sql';
		}
		next if $language eq 'sql';
		judge($_, $language, fault_of_program($_, $language, notes_on($_, $reader))) foreach @blocks;
	}
	return;
}

my @pages = ('README.md');

find({ no_chdir => 1, wanted => sub { push @pages, s{^\Q$released/}{}r if /\.md$/ } }, "$released/doc");
try_page($_) foreach grep { $_ =~ ($ENV{QLOG_CASES} // '.') } sort @pages;
$node->stop;
note join ', ', map { "$examples_in{$_} examples in $_" } sort keys %examples_in;

# The page of release 3.0.0 is 3.0.md. A release that breaks nothing has none.
my ($release) = slurp_file("$inputs/doc/changelog.md") =~ /^## (\S+)/m;
my $steps = 'doc/upgrading/' . $release =~ s/\.0$//r . '.md';
my @rows = -e "$inputs/$steps" ? slurp_file("$inputs/$steps") =~ /^\|.*/mg : ();

foreach my $place (sort keys %exceptions)
{
	is(scalar(grep { $exceptions{$place} ne '' && index($_, $exceptions{$place}) >= 0 } @rows), 1, "the exception for $place has its row in $steps");
}
if (!$ENV{QLOG_CASES})
{
	is(join(' ', grep { !$was_tried{$_} } sort keys %exceptions), '', 'each exception names an example that runs');
	is(join(' ', map { my $page = $_; map { "$page: $_->{block}" } grep { !$_->{is_used} } @{ $readers->{$page}{blocks} // [] } } sort keys %$readers),
		'', 'each note of readers.pl is about an example');
	is(join(' ', sort keys %examples_in), 'js python sql', 'the manual has examples in each language');
}

done_testing();
