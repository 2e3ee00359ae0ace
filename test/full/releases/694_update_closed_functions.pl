# Default privileges give PUBLIC no new function. An update leaves every view readable, and names the grants that it cannot make.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs);
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);
my $closed_defaults = 'alter default privileges revoke execute on functions from public';
my $grant_all = 'grant execute on all routines in schema public to "The app", watch';
my $update = 'alter extension qlog update; alter extension qlog_jobs update';

$node->sql('create role "The app"; create role watch in role pg_monitor');

sub install
{
	my ($database, $version, $before, $after) = @_;

	$node->sql("create database $database");
	$node->safe_psql($database, qq{$before; create extension qlog version '$version'; @{[ old_jobs($node, $version) ]}; $after;
		select queue_create('orders'), queue_grant('orders', 'The app', 'all'), queue_push('orders', '1')});
	return;
}

# Updates both extensions, and returns the statements of the hints.
sub update
{
	my ($database) = @_;
	my ($failed, undef, $said) = $node->psql($database, $update);

	die $said if $failed;
	return $said =~ /^HINT: .* run: (GRANT .*)/mg;
}

# Returns the errors of some statements.
sub errors { return join "\n", ($node->psql($_[0], $_[1], on_error_stop => 0))[2] =~ /ERROR: +(.*)/g }

my $read_views = q{set role watch;
	select format('select count(v::text) from %s v', oid::regclass) from pg_class
	where relkind = 'v' and relnamespace = 'public'::regnamespace and has_table_privilege(oid, 'select') \gexec};
my $work = q{set role "The app"; select lease_id, message_id from queue_pop('orders') \gset
	select job_resume(:lease_id, :'message_id'), job_steps('orders', :'message_id'), job_status('orders', :'message_id');
	%s; select queue_release(:lease_id)};
my $successors = q{select job_records(:lease_id, :'message_id'), job_has_progressed(:lease_id, :'message_id'),
	job_history('orders', :'message_id'), job_long_jobs()};

install('from_1_4', '1.4', $closed_defaults, $grant_all);
my @grants = update('from_1_4');
is(errors('from_1_4', $read_views), '', 'after the update from 1.4, monitoring reads every view');
is(errors('from_1_4', sprintf($work, '')), '', 'and the statements of a worker of 1.4 work');
like(errors('from_1_4', sprintf($work, $successors)), qr/permission denied for function job_/, 'the new functions follow the default privileges');
is(join(', ', map { /TO (.*)/ } @grants), '"The app", watch', 'so the update names the roles that have the older ones');
$node->safe_psql('from_1_4', $_) foreach @grants;
is(errors('from_1_4', sprintf($work, $successors)), '', 'and its hints open them');

# The first scripts of 1.5 have left this function closed, just as a REVOKE does.
my $revoke = 'revoke execute on function qlog_stat_removals() from public';
install('from_1_5', '1.5', $closed_defaults, "$revoke; $grant_all; $revoke, watch");
@grants = update('from_1_5');
is("@grants", 'GRANT EXECUTE ON FUNCTION public.qlog_stat_removals() TO watch', 'the update from 1.5 names a role that cannot read qlog_metrics');
like(errors('from_1_5', $read_views), qr/permission denied for function qlog_stat_removals/, 'it opens nothing by itself');
$node->safe_psql('from_1_5', $_) foreach @grants;
is(errors('from_1_5', $read_views), '', 'and its hint repairs monitoring');

install('from_1_6', '1.6', $closed_defaults, $grant_all);
is(join('; ', update('from_1_6')), '', 'the update from 1.6 needs no grant');
is(errors('from_1_6', $read_views), '', 'monitoring reads every view after it');
is(errors('from_1_6', sprintf($work, $successors)), '', 'and the statements of a worker of 1.6 work');
my $fail = 'set role "The app"; select queue_fail(1)';
is(errors('from_1_6', $fail), 'permission denied for function queue_fail', 'queue_fail follows the default privileges');

install('without_nack', '1.6', '', 'revoke execute on function queue_nack from public');
update('without_nack');
is(errors('without_nack', $fail), 'permission denied for function queue_nack', 'and is closed where queue_nack was');

foreach my $version (qw(1.4 1.5 1.6))
{
	my $database = 'usual_' . $version =~ tr/./_/r;

	install($database, $version, '', '');
	is(join('|', ($node->psql($database, $update))[2] =~ /WARNING: +(.*)/g), 'every dump of this database now has its unfinished messages',
		"$version: with the usual default privileges, no grant is warned of");
}
$node->stop;

done_testing();
