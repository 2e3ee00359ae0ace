# Roles and databases can be dropped while qlog does not serve. No message of another database is lost by that,
# and a successor with the same OID inherits nothing.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ 'fsync = off', "qlog.sweep_naptime = '1d'" ]);
my @ways = qw(single workerless refused);
my %oid;

$node->sql('create database with_qlog');
$node->safe_psql('with_qlog', 'create extension qlog');
foreach my $way (@ways)
{
	$node->sql(qq{create database $way template with_qlog; create role $way; select queue_push('$way', '1'); select queue_owner('$way', '$way')});
	$node->safe_psql($way, q{select queue_push('secret', '1')});
	$oid{$way} = $node->sql("select oid from pg_database where datname = '$way'");
}
my $role = $node->sql(q{select 'single'::regrole::oid});

# Runs the statements in single-user mode, and returns what the server says.
sub alone
{
	my ($sql) = @_;

	IPC::Run::run([ 'postgres', '--single', '-D', $node->data_dir, 'postgres' ], '<', \$sql, '>', \my $out, '2>', \my $err) or die 'single-user mode failed';
	return $err;
}

sub as_client
{
	my ($sql) = @_;

	return ($node->psql('postgres', $sql, on_error_stop => 0))[2];
}

sub drop_both
{
	my ($way, $run) = @_;
	my $said = $run->("drop owned by $way;\ndrop role $way;\ndrop database $way;\n");

	unlike($said, qr/ERROR/, "$way: DROP OWNED, DROP ROLE and DROP DATABASE work");
	like($said, qr/WARNING: .*keep their owners.*WARNING: .*not known whether role "$way" owns queues/s, "$way: and warn of the queues");
	like($run->("create database heir template with_qlog oid $oid{$way};\n"), qr/ERROR: .*cannot choose the OID/, "$way: the OID is not given out again");
	return;
}

$node->stop;
unlike(alone("select 1;\n"), qr/max_worker_processes/, 'single-user mode does not ask for more workers');
drop_both('single', \&alone);
foreach my $case ([ workerless => 'max_worker_processes', 0 ], [ refused => 'qlog.shards', 7 ])
{
	my ($way, $setting, $value) = @$case;

	append_to_file($node->data_dir . '/postgresql.auto.conf', "$setting = $value\n");
	$node->start;
	like(as_client(q{select queue_push('single', '2')}), qr/ERROR: +qlog is out of service/, "$way: qlog is out of service");
	drop_both($way, \&as_client);
	$node->sql("alter system reset $setting");
	$node->stop;
}

# The counter of OIDs comes round again before the sweeper has run.
system_or_bail('pg_resetwal', '-o', $role, $node->data_dir);
$node->start;
is($node->sql('select count(*) from qlog_messages'), 3, 'the queues of the dropped roles have their messages');
$node->sql('vacuum pg_authid');    # PostgreSQL avoids the OIDs of dead rows
is($node->sqlstate('create role heir'), '55006', 'a new role does not get the OID that a queue names');
is($node->sql(q{create role heir; select has_queue_privilege('heir', 'single', 'pop')}), 'f', 'the next try makes one without privileges');
foreach my $way (@ways)
{
	$node->sql("create database $way template with_qlog oid $oid{$way}");
	is($node->safe_psql($way, 'select count(*) from qlog_queues'), 0, "$way: a new database with the old OID has no queue");
}

$node->append_conf('postgresql.conf', 'qlog.sweep_naptime = 1');
$node->restart;
$node->poll_sql(q{select count(*) = 3 from qlog_queues where owner = 'postgres'::regrole});
is($node->sql('select count(*) from qlog_messages'), 3, 'the sweeper gives the queues to the bootstrap superuser, with their messages');
$node->stop;
done_testing();
