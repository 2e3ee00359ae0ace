# A database has objects of its own with the names that later versions add. The update passes a routine with other arguments, and
# refuses a real clash with the remedy. The names come from the catalog, so this also covers later versions.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);
my $update = 'alter extension qlog update; alter extension qlog_jobs update';

# The public routines, with their types, and the tables and views.
my $members = q{
	select case classid when 'pg_proc'::regclass then objid::regprocedure::text else objid::regclass::text end
	from pg_depend d join pg_extension e on (e.tableoid, e.oid) = (refclassid, refobjid), pg_identify_object(classid, objid, 0) o
	where deptype = 'e' and classid in ('pg_proc'::regclass, 'pg_class'::regclass) and o.schema = 'public' and extname = '%s' order by 1};

# Runs statements in a transaction that is rolled back. Returns their output and their messages.
sub rehearse
{
	my ($statements) = @_;

	return ($node->psql('postgres', "\\set VERBOSITY verbose\nbegin; set local client_min_messages = warning; $statements; rollback"))[ 1, 2 ];
}

sub members { return split /\n/, (rehearse("$_[1]; " . sprintf($members, $_[0])))[0] }
sub own_function { return "create function $_[0] returns text return 'mine'" }

foreach my $case ((map { [ 'qlog', $_, '' ] } qw(1.4 1.6)),
	map { [ 'qlog_jobs', $_, 'create extension qlog;' ] } qw(1.3 1.4 1.6))
{
	my ($extension, $version, $needed) = @$case;
	my $install = $needed . ($extension eq 'qlog' ? "create extension qlog version '$version'" : old_jobs($node, $version));
	my @today = members($extension, "$needed create extension $extension");
	my %old = map { $_ => 1 } members($extension, $install);
	my @added = grep { !$old{$_} } @today;
	my %names = map { /^(\w+)\(/ ? ($1 => 1) : () } @today;
	my $namesakes = join '; ', map { own_function("$_(point)") } sort keys %names;
	my $calls = 'select count(*) from (values ' . join(', ', map { "($_(point(1, 2)))" } keys %names) . ") v (said) where said = 'mine'";

	cmp_ok(scalar @added, '>', 15, "$extension has gained objects since $version") if $version lt '1.5';

	my ($count, $said) = rehearse("$install; $namesakes; alter extension $extension update; $calls");
	my %warned = map { $_ => 1 } $said =~ /same name as public\.(\w+)\(point\)/g;
	is($count, scalar keys %names, "$extension $version: the update passes a user's function of each name") or diag $said;
	is(join(' ', grep { !$warned{$_} } map { /^(\w+)\(/ } @added), '', 'and warns of those whose calls may now find another routine');

	($count, $said) = rehearse("$namesakes; $needed create extension $extension; $calls");
	is($count, scalar keys %names, 'a new installation passes them too') or diag $said;

	# The chain of updates stops at the first version with a clash, so each round takes the clashes that the last error has not listed.
	my @unlisted = @added;
	for (my $before = 0; @unlisted && @unlisted != $before;)
	{
		my $clashes = join '; ', map { /\(/ ? own_function($_) : "create table $_ ()" } @unlisted;
		my ($listed) = (rehearse("$install; $clashes; alter extension $extension update"))[1] =~ /ERROR:  42710: .* have: (.*)\nHINT:  Rename/;
		my %is_listed = map { tr/ //dr => 1 } split /(?:^|, )public\./, $listed // '';

		$before = @unlisted;
		@unlisted = grep { !$is_listed{ s/timestamp with time zone/timestamptz/gr =~ s/integer/int/gr =~ s/double precision/float8/gr } } @unlisted;
	}
	is("@unlisted", '', 'each real clash is refused with its name and the remedy');
}

# The remedies work, for the update and for a dump.
my $old = q{create extension qlog version '1.4'; } . old_jobs($node, '1.4');
my $dump = $node->basedir . '/dump.sql';

$node->sql("$old; create table job_removals as select 'mine' as job; create type qlog_schedules as enum ();" . own_function('job_history(int)'));
system_or_bail('pg_dump', '-f', $dump, '-d', $node->connstr('postgres'));
like((rehearse($update))[1], qr/other objects have: public\.qlog_schedules\n/, 'a type clashes with a view');
$node->sql('create database restored');
$node->safe_psql('restored', "set client_min_messages = error; $old;\n\\i $dump");
foreach my $database (qw(postgres restored))
{
	is( $node->safe_psql($database, qq{
			set client_min_messages = error; alter table job_removals rename to removals; alter type qlog_schedules rename to schedules;
			$update; select job, job_history(7), (select count(*) from job_removals) from removals}),
		'mine|mine|0', "$database: after a rename, the update succeeds and the user's objects are whole");
}
$node->stop;

done_testing();
