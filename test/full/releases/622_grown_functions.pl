# A dump lists the columns of a function that is read WITH ORDINALITY or in ROWS FROM by their position. If the function has gained
# columns, the dump is then refused, or gives another column. So each such object of a user restores rightly, or the update names it.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);

# Returns the objects that the update names.
sub update
{
	my ($database) = @_;
	my ($failed, undef, $warnings) = $node->psql($database, 'alter extension qlog update');

	die $warnings if $failed;
	return [ sort map { s/public\.//r } $warnings =~ /WARNING:  (.*) would not be restored/g ], $warnings;
}

sub dump_of
{
	my ($database) = @_;
	my $file = PostgreSQL::Test::Utils::tempdir() . "/$database.sql";

	system_or_bail('pg_dump', '-f', $file, '-d', $node->connstr($database));
	return $file;
}

# Restores a dump into a new database, after some statements. Returns the errors.
sub restore
{
	my ($file, $database, $before) = @_;

	$node->sql(qq{create database "$database"});
	return join "\n", ($node->psql($database, ($before // '') . ";\n\\i $file", on_error_stop => 0))[2] =~ /ERROR: .*/g;
}

# A view on each function that returns columns. The view's only column is the number of the row.
# The update drops the internal functions *_1_2 and two of pgmq, so a view on one of them would stop it.
my $make_views = q{
	select format('create view %I as select n from %s.%I(%s) with ordinality f (%s, n)', 'on_' || proname || '_' || row_number() over (),
		pronamespace::regnamespace, proname,
		(select string_agg('null::' || type::regtype, ', ' order by n) from unnest(proargtypes) with ordinality a (type, n)),
		(select string_agg('c' || n, ', ') from generate_series(1, width) n))
	from pg_proc p join pg_depend d on (d.classid, d.objid, d.deptype) = (p.tableoid, p.oid, 'e') join pg_type t on t.oid = prorettype,
		greatest((select relnatts from pg_class where oid = t.typrelid), cardinality(proallargtypes) - pronargs) width
	where prokind = 'f' and proname !~ '_1_2$|^(_dump)?_messages$' and width > 1 and not proargtypes::regtype[] && '{anyenum, anyelement, anyarray}' \gexec};

# The views whose column is no longer the last one of their FROM item.
my $shifted = q{select string_agg('view ' || relname, ',') from pg_class where relname ~ '^on_' and pg_get_viewdef(oid) !~ ', n\);$'};
my $views = q{select string_agg('view ' || relname, ',') from pg_class where relname ~ '^on_'};

foreach my $release (QlogRelease::names())
{
	my $sql = sub { $node->safe_psql($release, $_[0]) };

	QlogRelease::install($node, $release);
	my $version = $sql->(q{select extversion from pg_extension where extname = 'qlog'});
	$sql->("create extension pgmq version '" . ($version eq '1.1' ? '1.12.0' : '1.13.1') . "'") if $version ne '1.0';
	$sql->($make_views);
	my @views = split /,/, $sql->($views);
	cmp_ok(scalar @views, '>', 10, "$release: there are " . @views . ' views');

	my ($named) = update($release);
	$sql->('alter extension pgmq update') if $version ne '1.0';
	restore(dump_of($release), "restored_$release");
	my %restored = map { $_ => 1 } split /,/, $node->safe_psql("restored_$release", $views);
	delete @restored{ split /,/, $node->safe_psql("restored_$release", $shifted) };
	is(join(', ', @$named), join(', ', sort grep { !$restored{$_} } @views), "$release: the update names the views that are not restored rightly");
}

# Every kind of object that holds a query.
$node->sql('create database kinds');
$node->safe_psql('kinds', q{
	create extension qlog version '1.2';
	create table t (n bigint);
	create view numbered as select * from qlog_leases() with ordinality;
	create materialized view kept as select queue, ordinality from qlog_stat_consumer_groups() with ordinality;
	create view beside as select * from rows from (qlog_leases(), generate_series(1, 2));
	create function last_number() returns bigint return (select max(ordinality) from qlog_leases() with ordinality);
	create policy p on t using (n in (select ordinality from qlog_leases() with ordinality));
	create rule r as on delete to t do also select ordinality from qlog_leases() with ordinality;

	create view plain as select * from qlog_leases();
	create view behind as select * from rows from (generate_series(1, 2), qlog_leases());
	create view joined as select l.queue, ordinality from qlog_leases() l, generate_series(1, 2) with ordinality});
my $old_dump = dump_of('kinds');

my ($named, $warnings) = update('kinds');
is( join(', ', @$named),
	'function last_number(), materialized view kept, policy p on table t, rule r on table t, view beside, view numbered',
	'each kind of object is named, and none that is safe');
like($warnings, qr/HINT: .*create it again/, 'with the remedy');

$node->safe_psql('kinds', q{
	drop view numbered, beside; drop materialized view kept; drop function last_number; drop policy p on t; drop rule r on t;
	create view numbered as select * from qlog_leases() with ordinality});
is(restore(dump_of('kinds'), 'mended'), '', 'after the remedy, the dump is restored');

is(restore($old_dump, 'older', q{create extension qlog version '1.2'}), '', 'a dump of 1.2 is restored into the objects of 1.2');
is(join(', ', @{ (update('older'))[0] }), join(', ', @$named), 'whose update names the same objects');

$node->sql('create database newer');
$node->safe_psql('newer', q{create extension qlog version '1.3'; create view numbered as select * from qlog_leases() with ordinality});
is(join(', ', @{ (update('newer'))[0] }), '', 'a view that was made on the present columns is not named');
$node->stop;

done_testing();
