# The schemas of our extensions: what qlog_check_setup() says of their owners, what follows a superuser's rename, and a
# drop that reaches a standby during a call. 932_hostile_names has an owner who changes schemas during all privileged work.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease qw(old_jobs);
use QlogWire;
use Test::More;

my $node = QlogNode->started('main', extension => 0, init => { allows_streaming => 1 },
	conf => [qw(fsync=off qlog.max_handler_workers=0 max_standby_streaming_delay=-1)]);
my $check = q{select status, detail, hint from qlog.qlog_check_setup() where name = 'schemas'};

sub as_team
{
	my ($sql) = @_;

	return $node->sqlstate("set role team; $sql") // 'ok';
}

# Returns the warnings and errors of a superuser's statements.
sub told
{
	my ($sql) = @_;

	return ($node->psql('postgres', $sql))[2];
}

$node->sql('create role team login; alter database postgres owner to team; create extension qlog_own_schema cascade');
like($node->sql($check), qr/^ok\|/, "the README's installation passes the check");
is(as_team('alter schema public rename to other; alter schema other rename to public'), 'ok',
	'a schema without our extensions can be renamed');

$node->sql('create schema pgmq authorization team; create extension pgmq; create extension qlog_jobs');
$node->sql('alter schema _qlog_jobs owner to team');
is(as_team("alter schema $_ rename to other"), '42501', "its owner cannot rename $_") foreach qw(public _qlog_jobs pgmq);

my ($status, $detail, $hint) = split /\|/, $node->sql($check);
is(join(' ', $status, $detail =~ /Role "team" owns the schema "(\w+)"/g), 'warning public _qlog_jobs pgmq',
	'the check names each of these schemas');
$node->sql($hint =~ s/.*?://r);
like($node->sql($check), qr/^ok\|/, 'the commands of its hint end the warning');
is(as_team('create table public.orders (); create table pgmq.notes ()'), 'ok', 'and the team can still create tables');
is($node->sql(q{select has_schema_privilege('team', 'public', 'create with grant option')}), 't', 'and let other roles do so');

# ---- A schema that a superuser has renamed, or its owner under an older library

like(told('alter schema pgmq rename to aside'), qr/WARNING:.*"pgmq" does not work.*back to pgmq\./s, 'a rename warns');
is($node->sqlstate(q{select aside.validate_queue_name('x')}), '55000', 'pgmq then does not run as a superuser');
is(told(q{alter schema aside rename to pgmq; select pgmq.validate_queue_name('x')}), '', 'until the name is back');
is(told(q{alter schema qlog rename to aside; select aside.schedule_drop('q', 'a') from aside.queue_create('q');
	alter schema aside rename to qlog}), '', 'qlog itself works under any name');

SKIP:
{
	skip 'PL/Proxy is not installed', 1 unless $node->sql(q{select count(*) from pg_available_extensions where name = 'plproxy'});
	like(told('begin; create schema router; create extension qlog_router schema router cascade; alter schema router rename to aside; rollback'),
		qr/WARNING:.*"qlog_router" does not work.*back to router\./s, 'the router depends on its name too');
}

my $odd = '"Jobs FROM a.b"';
$node->sql("create schema $odd authorization team");
foreach my $version ((QlogRelease::names())[-1], 'of today')
{
	my $team = QlogWire->to($node, user => 'team');
	my $step = q{select _qlog_jobs.upkeep_step('flows', 1)};

	$node->sql($version eq 'of today' ? 'alter extension qlog_jobs update' : 'drop extension qlog_jobs; ' . old_jobs($node, $version, "schema $odd"));
	is($team->query($step)->{error}, undef, "qlog_jobs $version works under its name");
	$node->sql("alter schema $odd rename to aside; create schema $odd authorization team");
	is($team->query($step)->{error}, '55000', 'and runs no privileged code after a rename');
	like($node->sql($check), qr/^error\|.*qlog_jobs.*back to $odd\./, 'which the check reports');
	is($node->sqlstate('table qlog.qlog_health'), undef, 'qlog_health still answers');
	$node->sql("drop schema $odd; alter schema aside rename to $odd");
}
$node->sql("drop extension qlog_jobs; create extension qlog_jobs schema $odd version '1.3'; alter schema $odd rename to jobs");
is($node->sqlstate('alter extension qlog_jobs update'), '55000', 'an update under the new name is refused');
is(told("alter schema jobs rename to $odd; alter extension qlog_jobs update; call $odd.job_upkeep()"), '', 'and works under the old one');
$node->sql("drop extension qlog_jobs; alter schema $odd rename to jobs; create extension qlog_jobs schema jobs");

# ---- A standby replays no lock on an extension

$node->backup('copy');

my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'copy', has_streaming => 1);
$standby->start;

my $reader = QlogWire->to($standby, user => 'team');
my $dropper = QlogWire->to($node, user => 'team');

is($dropper->query('begin; drop schema jobs cascade')->{error}, undef, 'the owner drops its schema');
$node->sql('create table flushed ()');
$node->wait_for_catchup($standby);
$reader->send_query('select jobs.job_keep_steps(1::bigint, gen_random_uuid())');
$standby->poll_sql('select count(*) = 1 from pg_locks where not granted and pid = ' . $reader->pid);
$dropper->query('commit');
like($reader->result->{message}, qr/^function with OID \d+ does not exist/, 'a call on the standby waits, and then runs nothing');

$_->stop foreach $standby, $node;
done_testing();
