# A program written for the last release still finds its functions, arguments, defaults, columns and settings.
# The exceptions are in test/releases/RELEASE.accepted.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogNode;
use QlogRelease;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $folder = "$inputs/test/releases";
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off' ]);
my $today = $node->sql(slurp_file("$folder/surface.sql")) . "\n";

# Returns the breaks between the surface of a release and this one.
sub breaks
{
	my ($release, $surface) = @_;
	my $file = PostgreSQL::Test::Utils::tempdir() . '/surface';

	append_to_file($file, $surface);
	my ($out, $err) = run_command([ 'python3', "$folder/compare.py", "$folder/$release.surface", $file ]);
	die "compare.py: $out $err" unless $out =~ /^surface: .*compatible/m;
	return join "\n", $out =~ /^BREAK (.*)/mg;
}

# Calls of each routine in both notations, in which one argument at a time has each type of a list, or none.
my $calls = q{
	with routine as (
		select p.* from pg_proc p join pg_depend d on (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e')
		where probin = '$libdir/qlog' and obj_description(p.oid, 'pg_proc') !~ '^(I/O|Internal:)'),
	cast_to (suffix) as (
		select '' union all select '::' || name || brackets
		from unnest('{text,varchar,bpchar,name,json,jsonb,bytea,int2,int4,int8,oid,regrole,bool,uuid,interval,time,date,timestamptz}'::text[]) name,
			unnest('{"",[]}'::text[]) brackets)
	select format('%s %s(%s)', case prokind when 'p' then 'call' else 'explain select' end, proname,
		(select string_agg(case when named then quote_ident(proargnames[i]) || ' => ' else '' end
				|| 'null' || case when i = varied then suffix else '::' || replace(proargtypes[i - 1]::regtype::text, 'anyenum', 'qlog_by_name') end, ', ' order by i)
		 from generate_series(1, greatest(varied, pronargs - pronargdefaults)) i)) as call
	from routine, generate_series(1, pronargs) varied, cast_to, unnest('{f,t}'::bool[]) named};
my $resolves = q{
	create function pg_temp.resolves(call text) returns boolean language plpgsql as $$
	begin
		execute call;
		return true;
	exception
		when undefined_function or ambiguous_function or wrong_object_type then return false;
		when null_value_not_allowed then return true;
	end $$;};

sub accepted
{
	my ($release) = @_;

	return -e "$folder/$release.accepted" ? grep { /^[^#]/ } split /\n/, slurp_file("$folder/$release.accepted") : ();
}

my $last = QlogHistory::last_release();
my @accepted = accepted($last);

is(join("\n", sort split /\n/, breaks($last, $today)), join("\n", sort grep { !/^lost / } @accepted), 'the surface has only grown');

QlogRelease::install($node, $last);
my ($checked, @lost) = split /\n/, $node->safe_psql($last, qq{$resolves
	create table calls as $calls;
	create table worked as select distinct call from calls where pg_temp.resolves(call);
	alter extension qlog update;
	select count(*) from worked;
	select call from worked where not pg_temp.resolves(call)});
cmp_ok($checked, '>', 500, "$checked calls are checked");
foreach my $pattern (map { /^lost (.*)/ } @accepted)
{
	@lost = grep { !/$pattern/ } @lost;
}
is(join("\n", sort @lost), '', 'each call that found its function still does');

foreach my $case (
	[ 'a lost function', qr/^function\tqueue_drop\t.*\n/m, '', qr/queue_drop: it is gone/ ],
	[ 'a renamed argument', qr/if_exists/, 'missing_ok', qr/if_exists is now called missing_ok/ ],
	[ 'another default', qr/batch integer = 10\)/, 'batch integer = 20)', qr/default of batch was 10/ ],
	[ 'a new required argument', qr/new_name text\)/, 'new_name text | force boolean)', qr/force has no default/ ],
	[ 'a column in the middle', qr/^view\tqlog_leases\t\(/m, "view\tqlog_leases\t(first text | ", qr/qlog_leases: column 1/ ],
	[ 'a lost setting', qr/^setting\tqlog.seal_age\t.*\n/m, '', qr/seal_age: it is gone/ ],
	[ 'a narrower range', qr/\t0\.\.19\t/, "\t0..9\t", qr/compression_level: the range/ ],
	[ 'a lost option', qr/^option\tlease\n/m, '', qr/option lease: it is gone/ ])
{
	my ($what, $old, $new, $found) = @$case;

	like(breaks($last, $today =~ s/$old/$new/r), $found, "the comparison finds $what");
}

$node->sql('create extension qlog_jobs');
my $jobs = $node->sql("\\set extension qlog_jobs\n" . slurp_file("$folder/surface.sql")) . "\n";
is(join("\n", sort split /\n/, breaks("qlog_jobs/$last", $jobs)), join("\n", sort(accepted("qlog_jobs/$last"))), 'the surface of qlog_jobs has only grown');
like(breaks("qlog_jobs/$last", $jobs =~ s/^view\tjob_flows\t.*\n//mr), qr/job_flows: it is gone/, 'the comparison finds a lost view of qlog_jobs');
$node->stop;

done_testing();
