# The lenient overloads change no call of version 1.0, in qlog or in the router. Seeded calls with many types of arguments, in
# all notations, must keep their routine, their conversions, and the types that a driver learns for its untyped parameters.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);
my @strings = qw(text varchar bpchar name "char" label mood);
my @numbers = qw(int2 int4 int8 numeric float8);
my @lists = map { "${_}[]" } qw(text varchar json int4 int8 uuid bytea);
my @any = (@strings, @numbers, @lists, qw(json jsonb bytea uuid bool interval timestamptz));

sub pick { return $_[ rand @_ ] }

# Returns the type that a caller might send for a declared one, or "" for an untyped parameter.
sub sent_for
{
	my ($declared) = @_;
	my @near = $declared =~ /\[\]/ ? @lists : $declared =~ /^(integer|bigint)/ ? @numbers : (@strings, qw(text varchar json jsonb));

	return pick('', '', '', '', $declared, $declared, $declared, pick(@near), pick(@near), pick(@any));
}

# Returns one call, in which "?" stands for each untyped parameter.
sub random_call
{
	my ($kind, $name, $required, $names, $types) = split /\|/, shift;
	my @names = split /,/, $names;
	my @types = split /, /, $types;
	my $positional = pick(0, 1, $required, scalar @types, int rand @types + 1);
	my $untyped = rand() < 0.15;
	my @arguments;

	foreach my $i (grep { $_ < $positional || $_ < $required || rand() < 0.25 } 0 .. $#types)
	{
		my $type = $untyped ? '' : sent_for($types[$i]);

		push @arguments, ($i < $positional ? '' : qq{"$names[$i]" => }) . ($type eq '' ? '?' : "null::$type");
	}
	return ($kind eq 'p' ? 'call' : 'select') . " $name(" . join(', ', @arguments) . ')';
}

# The plan shows the conversions. The role may not run an overload, so a call that has moved to one fails with 42501.
my $setup = q{
	create domain label as text;
	create type mood as enum ('a');
	create cast (mood as text) with inout as implicit;
	create table calls (literal text, prepared text, before text);
	grant all on calls to caller;
	create function meaning(literal text, prepared text) returns text language plpgsql as $$
	declare
		plan json;
		parameters text;
	begin
		if literal ~ '^call' then
			execute literal;
			return 'ran';
		end if;
		execute 'explain (verbose, format json) ' || literal into plan;
		execute 'prepare p as ' || prepared;
		select parameter_types into parameters from pg_prepared_statements where name = 'p';
		deallocate p;
		return concat(plan->0->'Plan'->'Output', parameters);
	exception when others then
		return sqlstate;
	end $$;};
my $unresolved = q{('42883', '42725', '42809', '42601')};
my $changed = qq{set role caller; select literal from calls where before not in $unresolved and meaning(literal, prepared) <> before};

$node->sql('create role caller');
foreach my $extension (qw(qlog qlog_router))
{
	next if $extension eq 'qlog_router' && !$node->sql("select count(*) from pg_available_extensions where name = 'plproxy'");
	my $sql = sub { $node->safe_psql($extension, $_[0]) };

	$node->sql("create database $extension");
	$sql->("create extension $extension version '1.0' cascade; $setup");
	my @routines = split /\n/, $sql->(q{
		select prokind, proname, pronargs - pronargdefaults, array_to_string(proargnames[1:pronargs], ','), oidvectortypes(proargtypes)
		from pg_proc where pronamespace = 'public'::regnamespace and proname ~ '^queue_' and pronargs > 0 order by oid});

	srand 270;
	my %calls = map { random_call($_) => 1 } map { ($_) x (/queue_(push|pop|next)\|/ ? 600 : 150) } @routines;
	my $rows = join '', map { my $n = 0; s/\?/null/gr . "\t" . s/\?/'$' . ++$n/ger . "\n" } sort keys %calls;

	$sql->("copy calls (literal, prepared) from stdin;\n$rows\\.\nset role caller; update calls set before = meaning(literal, prepared)");
	my $resolved = $sql->("select count(*) from calls where before not in $unresolved");
	cmp_ok($resolved, '>', 2000, "$extension: $resolved of ${\ scalar keys %calls} calls resolve in 1.0");
	is($sql->(q{select count(*) from calls where before = '42501'}), 0, "$extension: none is refused");

	$sql->(qq{alter extension $extension update;} . q{
		select format('revoke execute on routine %s from public', oid::regprocedure) from pg_proc
		where proargnames[1] in ('queue_name', 'queue_names') \gexec});
	is($sql->($changed), '', "$extension: all of them keep their meaning");
	my $gained = $sql->("set role caller; select count(*) from calls where before in $unresolved and meaning(literal, prepared) = '42501'");
	cmp_ok($gained, '>', 50, "$extension: $gained more resolve now");

	$sql->(q{create function queue_cancel(queue text, message_id varchar) returns boolean return false; delete from calls where literal !~ 'cancel'});
	like($sql->($changed), qr/queue_cancel/, "$extension: the comparison notices a careless overload");
}
$node->stop;

done_testing();
