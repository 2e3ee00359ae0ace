# QlogCitus: a node of the Citus cluster of the manual and its scripts doc/examples/citus_*. Their own commands make the nodes, and their statements fill them.
#
#   my ($coordinator, @workers) = QlogCitus->cluster;    # skips the test without Citus; the third worker is not started
#   $coordinator->section_ok('Consume on each worker');
#   $coordinator->worker_of(7)->sql('table qlog_messages');

package QlogCitus;

use strict;
use warnings;

use parent 'QlogNode';

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogWire;
use Test::More;

my $page = 'doc/operations/several-servers.md';
my $start_script = 'doc/examples/citus_start_nodes.sh';
my $first_port = 9700;
my @nodes;

# Returns the SQL below a heading of the page, or below a line "-- ## heading" of the scripts, with the ports of this test.
sub statements
{
	my ($heading) = @_;
	my $scripts = join '', map { slurp_file($_) } glob "'$ENV{TEST_INPUTS}'/doc/examples/citus_*.sql";
	my ($code) = $scripts =~ /^-- ## \Q$heading\E\n(.*?)(?=^-- ## |\z)/ms;

	($code) = slurp_file("$ENV{TEST_INPUTS}/$page") =~ /^### \Q$heading\E\n.*?^```sql\n(.*?)^```$/ms unless defined $code;
	die "the manual lacks '$heading'" unless defined $code;
	return $code =~ s/^--.*\n//mgr =~ s/\b(970\d)\b/$nodes[ $1 - $first_port ]->port/ger;
}

sub _start_commands { return slurp_file("$ENV{TEST_INPUTS}/$start_script") }

# These follow the script's settings. They save memory and time, and the last one allows the triggers of the tests.
my $settings = q{
log_line_prefix = '%m [%p] '
fsync = off
shared_buffers = 16MB
wal_retrieve_retry_interval = 200ms
qlog.state_memory = 32MB
qlog.index_memory = 8MB
qlog.dedup_memory = 8MB
qlog.disk_high_pct = 100
qlog.disk_reserve = 1MB
citus.local_hostname = '127.0.0.1'
citus.node_conninfo = 'sslmode=disable'
citus.recover_2pc_interval = 1s
citus.node_connection_timeout = 60s
citus.enable_unsafe_triggers = on
};

# Runs the shell commands that start these nodes. Links lead them to the files of each node.
sub _start_by
{
	my ($commands, @started) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir;
	my $sockets = $started[0]->host;

	foreach my $node (@started)
	{
		mkdir $node->data_dir or die $!;
		symlink $node->data_dir, "$dir/node" . $node->port or die $!;
		symlink $node->logfile, "$dir/node" . $node->port . '.log' or die $!;
	}
	$commands =~ s/^CONF$/unix_socket_directories = '$sockets'${settings}CONF/m or die "$start_script has no settings";
	$commands =~ s/\binitdb\b/initdb --no-sync/;

	# A server that inherits this variable gives it to its subscriptions. Citus then hides the shards from them, and a move loses rows.
	delete local $ENV{PGAPPNAME};
	my $ran = IPC::Run::run([ 'sh', '-c', $commands, 'sh', map { $_->port } @started ], '<', \undef, '>', "$dir/output", '2>&1', init => sub { chdir $dir });
	$_->_update_pid(-1) foreach @started;
	die "the commands of $start_script have failed:\n", slurp_file("$dir/output") unless $ran;
	return;
}

sub _make_nodes
{
	my ($class) = @_;
	my ($share) = run_command([ 'pg_config', '--sharedir' ]);

	plan skip_all => 'Citus is not installed' unless -e "$share/extension/citus.control";
	$ENV{PGUSER} = 'postgres';    ## no critic (RequireLocalizedPunctuationVars)
	@nodes = map { $class->new($_) } qw(coordinator worker1 worker2 worker3);
	return;
}

# A database that has qlog, a message and the tables orders and invoices gets Citus, and keeps its queues on the coordinator.
sub grown_database
{
	my ($class) = @_;

	$class->_make_nodes;
	_start_by(_start_commands() =~ s/^.*(auto_create|CREATE EXTENSION).*\n//mgr, @nodes[ 0 .. 2 ]);
	$_->sql('create extension citus') foreach @nodes[ 1, 2 ];
	$nodes[0]->sql(
		q{create extension qlog_own_schema cascade; create extension qlog_jobs schema qlog; select queue_push('mail', '0');
		  create table orders (tenant int, id bigint, queue text); create table invoices (tenant int, order_id bigint, part text);
		  alter database shop set citus.shard_count = 4});
	$nodes[0]->section_ok('Set up an existing database');
	return @nodes;
}

sub cluster
{
	my ($class) = @_;

	$class->_make_nodes;
	_start_by(_start_commands(), @nodes[ 0 .. 2 ]);
	$nodes[0]->section_ok('Set up the cluster');
	return @nodes;
}

sub start_third_worker { return _start_by(_start_commands(), $nodes[3]) }

# The helpers of QlogNode use the database postgres, and here they mean that of the page.
sub connstr { return $_[0]->SUPER::connstr('shop') }
sub safe_psql { my ($self, undef, @rest) = @_; return $self->SUPER::safe_psql('shop', @rest) }
sub session { my ($self, %params) = @_; return QlogWire->to($self, dbname => 'shop', %params) }
sub sqlstate { return $_[0]->session->query($_[1])->{error} }

# Runs a script in psql, and calls a function again and again until it has ended. Returns its errors and warnings.
sub script
{
	my ($self, $code, $meanwhile) = @_;
	my $file = PostgreSQL::Test::Utils::tempdir . '/script.sql';
	my $errors = '';

	append_to_file($file, $code);
	my $psql = IPC::Run::start([ 'psql', '-XAtq', '-d', $self->connstr, '-f', $file ],
		'<', \undef, '>', \my $output, '2>', \$errors, IPC::Run::timeout($PostgreSQL::Test::Utils::timeout_default));

	while ($meanwhile && $psql->pumpable)
	{
		$psql->pump_nb;
		$meanwhile->();
	}
	$psql->finish;
	return join '', grep { /ERROR|FATAL|WARNING|error/ } split /^/, $errors;
}

sub section_ok
{
	my ($self, $heading, $meanwhile) = @_;

	return is($self->script(statements($heading), $meanwhile), '', "the statements of '$heading' run");
}

# The worker that has a tenant's rows.
sub worker_of
{
	my ($self, $tenant) = @_;
	my $port = $self->sql("select nodeport from pg_dist_shard_placement where shardid = get_shard_id_for_distribution_column('orders', $tenant)");

	return (grep { $_->port == $port } @nodes)[0];
}

# The lowest tenant, from a number on, that lives on a worker.
sub tenant_on
{
	my ($self, $worker, $from) = @_;

	return $self->sql(
		"select min(t) from generate_series($from, $from + 99) t
		 join pg_dist_shard_placement on shardid = get_shard_id_for_distribution_column('orders', t) where nodeport = " . $worker->port);
}

# Starts a node after a kill. Citus finishes the node's prepared transactions only once a session has used it there.
sub revive
{
	my ($self) = @_;

	$self->start;
	return $self->poll_sql('select count(*) >= 0 from qlog_stat_queues, pg_dist_node');
}

# Kills this node while a worker is about to commit or prepare the invoices that some work has written there, and then lets the worker go on.
sub kill_in_remote_commit
{
	my ($self, $worker, $work) = @_;
	my $gate = $worker->session;
	my $pid;

	$nodes[0]->sql(
		q{create or replace function at_gate() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock_shared(1); return null; end';
		  create constraint trigger at_gate after insert on invoices initially deferred for each row execute function at_gate()});
	$gate->value('select pg_advisory_lock(1)');
	$work->();
	$worker->wait_until(sub { $pid = $worker->sql(q{select pid from pg_locks where locktype = 'advisory' and objid = 1 and not granted}) }, 'the commit');
	$self->kill9_everything;
	$gate->close;
	$worker->poll_sql("select count(*) = 0 from pg_stat_activity where pid = $pid");
	$self->revive;
	$worker->poll_sql('select count(*) = 0 from pg_prepared_xacts');
	return $nodes[0]->poll_sql('drop trigger at_gate on invoices', '');
}

1;
