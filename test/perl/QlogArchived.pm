# QlogArchived: the clusters that earlier releases have stored (test/stored/README.md).
#
#   my $release = QlogArchived->new('1.6');
#   $release->clusters_open_whole;

package QlogArchived;

use strict;
use warnings;

use Config;
use POSIX qw(strftime);
use PostgreSQL::Test::Utils;
use QlogHistory;
use QlogNode;
use QlogSize;
use Test::More;

# These clusters have each layout and each state at least once.
my @USUAL_CLUSTERS = qw(flat-killed flat-standby-clean hierarchical-clean shared-standby-killed);

# Skips the whole test unless this PostgreSQL can start the stored clusters.
sub require_platform
{
	my ($version) = run_command([ 'postgres', '--version' ]);

	plan skip_all => 'the clusters were stored by PostgreSQL 15 on a 64-bit little-endian machine'
	  unless $version =~ /\) 15\b/ && $Config{byteorder} eq '12345678' && $Config{ptrsize} == 8;
	QlogNode::plain_layout();
	return;
}

# The scripts from before 2.0 rely on two defaults that have changed: the view left out a default retry_limit, and a redrive went to all groups.
sub _spell_out_defaults
{
	my ($path) = @_;
	my $default = q{CASE WHEN options @> '{"numbered": true}' THEN '3' ELSE '12' END};
	my $sql = slurp_file($path);

	return unless $path =~ m{/(look|take)[^/]*$};
	$sql =~ s/jsonb_each_text\(options\)/jsonb_each_text(CASE WHEN options->>'retry_limit' = $default THEN options - 'retry_limit' ELSE options END)/g;
	$sql =~ s/queue_redrive\('dead'\)/queue_redrive('dead', only_group => false)/;
	unlink $path;
	append_to_file($path, $sql);
	return;
}

# The dump of 2.0 has retentions of 0. A restore makes them the least that can be set, which has the same effect.
sub _expect_least_retentions
{
	my ($path) = @_;
	my $lines = slurp_file($path) =~ s/\|retention\|0 s$/|retention|1 us/mr =~ s/\|retention_bytes\|0$/|retention_bytes|1/mr;

	unlink $path;
	return append_to_file($path, $lines);
}

# Unpacks the clusters of a release. Skips the whole test if they cannot be had.
sub new
{
	my ($class, $release) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir;

	system_or_bail('tar', '-xJf', QlogHistory::archive($release, 'clusters'), '-C', $dir);
	_spell_out_defaults($_) foreach $release =~ /^1\./ ? glob "$dir/*.sql" : ();
	_expect_least_retentions("$dir/dump/look_dump.out") if $release eq '2.0';
	my $lapsed = strftime("%Y-%m-%d\n", gmtime) ge slurp_file("$dir/LAPSES");
	return bless { release => $release, dir => $dir, lapsed => $lapsed, nodes => 0 }, $class;
}

sub is_last
{
	my ($self) = @_;

	return $self->{release} eq QlogHistory::last_release();
}

sub clusters
{
	my ($self) = @_;

	return map { m{([^/]+)/DATABASES$} } sort glob "$self->{dir}/*/DATABASES";
}

sub databases
{
	my ($self, $cluster) = @_;

	return $cluster eq 'dump' ? 'restored' : split ' ', slurp_file("$self->{dir}/$cluster/DATABASES");
}

# The path of the release's dump. It counts as the cluster "dump", with the database "restored" and the step "look_dump".
sub dump_file
{
	my ($self) = @_;

	return "$self->{dir}/dump/dump.sql";
}

# node(CLUSTER, LINE...): a stopped server with a copy of the cluster, and these lines in its configuration.
# Retention and the upkeep of jobs wait, so that the output does not depend on how long the server has run.
sub node
{
	my ($self, $cluster, @conf) = @_;
	my $node = QlogNode->new(join '_', $self->{release}, $cluster =~ tr/-/_/r, ++$self->{nodes});

	$ENV{PGUSER} = 'postgres';    ## no critic (RequireLocalizedPunctuationVars)
	system_or_bail('cp', '-r', "$self->{dir}/$cluster/data", $node->data_dir);
	system_or_bail('chmod', '-R', 'go=', $node->data_dir);
	# This is a step of the upgrade to 4.0.
	system_or_bail('sed', '-i', 's/^qlog.trace_retention/qlog.history_retention/', $node->data_dir . '/postgresql.conf');
	$node->append_conf('postgresql.conf',
		join "\n", 'port = ' . $node->port, "unix_socket_directories = '" . $node->host . "'", 'fsync = off',
		"qlog.retention_naptime = '1d'", 'qlog.max_handler_workers = 0', @conf);
	return $node;
}

# Promotes a standby, and updates the extensions in each database.
sub update
{
	my ($self, $node, $cluster) = @_;

	$node->promote if $node->sql('select pg_is_in_recovery()') eq 't';
	$node->safe_psql($_, q{set client_min_messages = warning; alter extension qlog update;
		select 'alter extension qlog_jobs update' from pg_extension where extname = 'qlog_jobs' \gexec}) foreach $self->databases($cluster);
	return;
}

# The lines that are still in force. Nothing in the queues "year of ..." can be made to last longer.
sub _in_force
{
	my ($self, @lines) = @_;

	return grep { !($self->{lapsed} && /^(?:[^|]*\|){2}year of /) } @lines;
}

# differences(NODE, CLUSTER, STEP): runs look.sql or take.sql in each database. Returns the lines by which the output differs from
# what the release showed, or a note if only their order does.
sub differences
{
	my ($self, $node, $cluster, $step) = @_;
	my (@seen, %surplus);
	my @expected = $self->_in_force(split /\n/, slurp_file("$self->{dir}/$cluster/$step.out"));

	local $ENV{PGCLIENTENCODING} = 'UTF8';
	$node->wait_until(sub { !-d $node->qlog_dir . '/traces' }, 'the conversion of the traces') if $node->sql('select pg_is_in_recovery()') eq 'f';
	foreach my $db ($self->databases($cluster))
	{
		my ($failed, $out, $err) = $node->psql($db, "\\i $self->{dir}/$step.sql");
		push @seen, $self->_in_force(map { "$db|$_" } split /\n/, $out), $failed ? $err : ();
	}
	$surplus{$_}++ foreach @seen;
	$surplus{$_}-- foreach @expected;
	my @different = map { ($surplus{$_} < 0 ? 'missing: ' : 'instead: ') . $_ } grep { $surplus{$_} } sort keys %surplus;
	return @different ? @different : "@seen" eq "@expected" ? () : 'the order differs';
}

# shows(NODE, CLUSTER, STEP, NAME): a test that there are no differences.
sub shows
{
	my ($self, $node, $cluster, $step, $name) = @_;

	local $Test::Builder::Level = $Test::Builder::Level + 1;    ## no critic (ProhibitPackageVars)
	return is(join("\n", $self->differences($node, $cluster, $step)), '', "$self->{release} $cluster: $name");
}

# The second start is a crash, so that the old forms are read once more, with new ones behind them.
sub opens_whole
{
	my ($self, $cluster) = @_;
	my $node = $self->node($cluster);
	my ($status, $out) = $node->qlog_dump('--verify', '--quiet');

	is($status, 0, "$self->{release} $cluster: qlog_dump finds no damage") or diag $out;
	$node->start;
	$self->update($node, $cluster);
	$self->shows($node, $cluster, 'look', 'has all that was stored');
	$node->stop('immediate');
	$node->start;
	$self->shows($node, $cluster, 'look', 'also after a crash');
	$self->shows($node, $cluster, 'take', 'and delivers it');
	$node->stop;

	# A standby of the first release has nothing that it could follow before its promotion, which says what it lacks.
	my $lacks = $self->{release} eq '1.0-f6931f8' && $cluster =~ /standby/ ? '|missing queue work is given up' : '';
	my @complaints = grep { /PANIC|terminated by signal|WARNING: .*qlog(?!: (?:cannot follow yet$lacks))/ } split /\n/, slurp_file($node->logfile);
	is(join("\n", @complaints), '', "$self->{release} $cluster: without a complaint");
	$node->clean_node;
	return;
}

# Opens all clusters of the last release. Of an older one, only a release run has each state in each layout.
sub clusters_open_whole
{
	my ($self) = @_;
	my @clusters = $self->clusters;

	is(scalar @clusters, 10, "$self->{release}: ten clusters are stored");
	$self->opens_whole($_) foreach $self->is_last || is_release_run() ? @clusters : @USUAL_CLUSTERS;
	return;
}

1;
