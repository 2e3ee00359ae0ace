# Version 4.0 replaces the longer forms of the pushes. Neither the update nor a restore opens a push to anybody, or drops a user's object.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogRelease;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off', 'client_min_messages = error' ]);
my $dump = $node->basedir . '/dump';
my ($obstacles) = map { $_->{code} } page_blocks('doc/upgrading/4.0.md#the-longer-forms-of-the-pushes', 'sql');
my $update = 'alter extension qlog update';

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql('create role app; create role other');
QlogRelease::install($node, '3.0');

# Returns the signatures of the forms of a push for JSON and of a batch.
sub forms
{
	my ($kind) = @_;
	my $times = 'timestamptz, qlog_interval, qlog_interval';
	my ($suffix, $queue, $key, $more) = @{ {
		short => [ '', 'text', 'text', '' ],
		internal => [ '_1_1', 'text', 'text', ', text' ],
		longer => [ '', 'qlog_queue', 'qlog_key', ', text' ],
		new => [ '', 'qlog_queue', 'qlog_key', ', text, bigint' ] }->{$kind} };

	return "queue_push$suffix($queue, qlog_json, $key, $key, qlog_json, $times$more), "
	  . "queue_push_batch$suffix($queue, qlog_json[], ${key}[], ${key}[], qlog_json[], $times$more)";
}

sub only_for_app { return "revoke execute on function $_[0] from public; grant execute on function $_[0] to app" }

# Makes the database "old", with the objects of 3.0 and these changes.
sub prepare
{
	my ($statements) = @_;

	$node->sql('drop database if exists old; create database old template "3.0"');
	return $node->safe_psql('old', $statements);
}

# Returns the roles that get past the check of EXECUTE in the two pushes with this argument. A missing queue stops them then.
sub admitted
{
	my ($database, $argument) = @_;
	my @admitted;

	foreach my $role (qw(app other))
	{
		my (undef, undef, $errors) = $node->psql($database, qq{set role $role;
			select queue_push('missing', '1'::qlog_json, $argument); select queue_push_batch('missing', '{1}', $argument)}, on_error_stop => 0);

		push @admitted, ($role) x (() = $errors =~ /permission denied to create queue "missing"/g);
	}
	return "@admitted";
}

sub update_error { return ($node->psql('old', "\\set VERBOSITY verbose\n$update"))[2] }

# Each case has its statements, and says whether the update must stop.
foreach my $case (
	[ 'the short forms', only_for_app(forms('short')) ],
	[ 'the forms named _1_1', only_for_app(forms('internal')) ],
	[ 'the names alone', only_for_app('queue_push, queue_push_batch') ],
	[ 'all functions', 'revoke execute on all functions in schema public from public; grant execute on all functions in schema public to app' ],
	[ 'the longer forms', only_for_app(forms('longer')), 'stops' ],
	[ 'the longer forms, beside a grant of the short ones',
		only_for_app('queue_push, queue_push_batch') . '; grant execute on function ' . forms('short') . ', ' . forms('internal') . ' to other', 'stops' ])
{
	my ($name, $statements, $stops) = @$case;

	prepare($statements);
	is(admitted('old', q{on_duplicate => 'error'}), 'app app', "$name: 3.0 admits one role");

	$node->sql('drop database if exists restored; create database restored');
	system_or_bail('pg_dump', '-Fc', '-f', $dump, 'old');
	command_ok([ qw(pg_restore --single-transaction -d restored), $dump ], "$name: the dump is restored");
	is(admitted('restored', 'priority => 1'), 'app app', "$name: and admits the same role");

	is($node->safe_psql('old', $obstacles) ne '', !!$stops, "$name: the page's query foresees the update");
	like(update_error(), qr/55000: .* closed to a role .*queue_push_batch\(public\.qlog_queue/, "$name: the update stops") if $stops;
	$node->safe_psql('old',
		$stops ? 'begin; grant execute on function ' . forms('longer') . " to public; $update; " . only_for_app(forms('new')) . '; commit' : $update);
	is(admitted('old', 'priority => 1'), 'app app', "$name: the update admits the same role");

	$node->sql('drop database restored; create database restored');
	system_or_bail('pg_dump', '-Fc', '-f', $dump, 'old');
	system_or_bail(qw(pg_restore --single-transaction -d restored), $dump);
	is(admitted('restored', 'priority => 1'), 'app app', "$name: and so does a dump after it");
}

prepare("alter default privileges revoke execute on functions from public; $update");
is(admitted('old', 'priority => 1'), 'app app other other', 'default privileges close no push that was open');

$node->safe_psql('old', 'alter function ' . (forms('short') =~ s/\), .*/)/r) . ' rename to hidden');
like(($node->psql('old', q{select queue_push('q', '1'::qlog_json, priority => 1)}))[2], qr/with 8 arguments is missing/, 'a longer form needs its short one');

my $objects = q{
	create view longer as select queue_push('q', '1', partition => 7);
	create function replacing(j jsonb) returns uuid return queue_push('q', j, dedup_id => 'a', on_duplicate => 'replace');
	create table defaults (id uuid default queue_push(queue_name => 'q', payload => '1'));};

prepare(qq{$objects create view short as select queue_push('q', '1')});
is(scalar(split /\n/, $node->safe_psql('old', $obstacles)), 3, "the page's query finds the objects that use a longer form");
like(update_error(), qr/2BP01: .* depend: default value for column id of table public.defaults, function public.replacing\(jsonb\), rule _RETURN on view public.longer\n/,
	'the update names them');

my $uses = 'insert into defaults default values; select count(*) from longer, short, replacing($$1$$), defaults';

$node->sql('drop database restored; create database restored');
system_or_bail('pg_dump', '-Fc', '-f', $dump, 'old');
system_or_bail(qw(pg_restore --single-transaction -d restored), $dump);
is($node->safe_psql('restored', $uses), 1, 'they work after a restore');
is($node->safe_psql('old', "begin; drop view longer; drop function replacing; drop table defaults; $update; $objects commit; $uses"), 1,
	'and after an update that follows the hint');
$node->stop;

done_testing();
