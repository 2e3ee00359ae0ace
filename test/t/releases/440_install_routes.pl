# A new installation has the same objects as every route of updates, and no more overloads, types or casts than version 1.1.
#
# If a comparison fails, the full script in sql and the update script differ. "lacks" and "has" are said of the updated database.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off' ]);
my $portrait = slurp_file("$ENV{TEST_INPUTS}/test/lib/portrait.sql");

$portrait =~ s/extname = 'qlog'/extname ~ '^(qlog|pgmq)'/ or die 'the portrait names no extension';

# Returns the facts about the extensions of a database after some statements, which are then rolled back.
sub facts
{
	my ($database, $statements) = @_;

	return [ split /\n/, $node->safe_psql($database, "begin; set local client_min_messages = warning; $statements; $portrait rollback") ];
}

sub differences
{
	my ($new, $updated) = @_;
	my %count;

	die 'the portrait is almost empty' if @$new < 100;
	$count{$_}++ foreach @$new;
	$count{$_}-- foreach @$updated;
	return join "\n", map { ($count{$_} > 0 ? 'lacks ' : 'has ') . $_ } grep { $count{$_} } sort keys %count;
}

# A text that counts the routines of each name, and lists the types and casts.
my $members = q{
	with member as (select classid, objid from pg_depend d join pg_extension e on e.oid = d.refobjid where deptype = 'e' and extname = 'qlog')
	select proname || ' ' || count(*) from member join pg_proc p on (p.tableoid, p.oid) = (classid, objid) group by proname having count(*) > 1
	union all
	select pg_describe_object(classid, objid, 0) from member
	left join pg_type t on (t.tableoid, t.oid) = (classid, objid) left join pg_class c on c.oid = t.typrelid
	where classid = 'pg_cast'::regclass or (t.typelem = 0 and coalesce(c.relkind, 'c') = 'c')
	order by 1};

$node->sql('create database empty; create role app');
QlogRelease::install($node, $_) foreach QlogRelease::names();

my $today = $node->sql($members);
is(scalar(() = $today =~ /^cast /mg), 44, 'there are 44 casts');

my $for_keys_and_groups = qr/^(?:queue_(?:history|pause|resume|set|reset|seek|unsubscribe)|qlog_queues|qlog_stat_consumer_groups) \d+\n/m;
is(join('', $today =~ /$for_keys_and_groups/g),
	"qlog_queues 2\nqlog_stat_consumer_groups 2\nqueue_history 2\nqueue_pause 3\nqueue_reset 2\nqueue_resume 3\nqueue_seek 3\nqueue_set 4\nqueue_unsubscribe 2\n",
	'the forms for keys, for consumer groups and for the history');
is($today =~ s/$for_keys_and_groups//gr, $node->safe_psql('1.1', $members) =~ s/$for_keys_and_groups//gr,
	'the other overloads, the types and the casts are those of 1.1');

my $update = 'alter extension qlog update';
my $plain = facts('empty', 'create extension qlog');
my $own = facts('empty', 'create extension qlog_own_schema cascade');
foreach my $release (QlogRelease::names())
{
	is(differences($plain, facts($release, $update)), '', "$release, updated");
	is(differences($own, facts($release, "$update; create extension qlog_own_schema")), '', "$release, updated and then moved to its own schema");
}
is(differences($own, facts('1.1', "create extension qlog_own_schema version '1.1'; $update; alter extension qlog_own_schema update")),
	'', '1.1 in its own schema, updated');

# A grant that seems to repeat PostgreSQL's default shows only under other default privileges.
my $defaults = 'alter default privileges revoke execute on functions from public; alter default privileges grant select on tables to app';
is(differences(facts('empty', "$defaults; create extension qlog"), facts('empty', "$defaults; create extension qlog version '1.0'; $update")),
	'', 'with default privileges');

my $schema = q{create schema "Odd name"; create extension qlog schema "Odd name"};
is(differences(facts('empty', $schema), facts('empty', "$schema version '1.1'; $update")), '', 'in a schema whose name needs quotes');

foreach my $case ([ 'pgmq', '1.12.0', 'pgmq', "create extension qlog version '1.1'", $update ], [ 'qlog_router', '1.0', 'plproxy', '', '' ])
{
	my ($name, $version, $needed, $before, $after) = @$case;

  SKIP:
	{
		skip "this PostgreSQL has no $needed", 1 unless $node->sql("select count(*) from pg_available_extensions where name = '$needed'");
		is( differences(
				facts('empty', "create extension $name cascade"),
				facts('empty', "$before; create extension $name version '$version' cascade; $after; alter extension $name update")),
			'', "$name $version, updated");
	}
}
$node->stop;

done_testing();
