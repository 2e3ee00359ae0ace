# Measures what a leak would make grow. Each function returns pairs of a gauge's name and its value, as QlogGrowth takes them.

package QlogGauges;

use strict;
use warnings;

use Carp;
use File::Find ();
use List::Util qw(max sum0);

sub rows
{
	my ($session, $sql) = @_;
	my $result = $session->query($sql);

	croak "$sql: $result->{error} $result->{message}" if $result->{error};
	return @{ $result->{rows} };
}

# A process may end at any moment, and then has no lines.
sub proc_lines
{
	my ($pid, $name) = @_;

	open(my $file, '<', "/proc/$pid/$name") or return;
	my @lines = <$file>;
	close $file;
	return @lines;
}

# Of several processes that share a name, the largest value counts. Memory is only the private part, since shared pages add up as they are touched.
sub processes
{
	my ($name, @pids) = @_;
	my %gauges;

	foreach my $pid (@pids)
	{
		my %status = map { /^(\w+):\s+(\d+)/ } proc_lines($pid, 'status');
		my @descriptors = map { readlink($_) // () } glob "/proc/$pid/fd/*";
		my $of_tables = grep { m{/pgdata/(?:base/\d+|global)/} } @descriptors;
		my @mappings = proc_lines($pid, 'maps');
		my %own = (
			'memory, bytes' => 1024 * sum0(map { $_ // 0 } @status{qw(RssAnon VmSwap)}),
			'open, descriptors' => @descriptors - $of_tables,
			'open tables, descriptors' => $of_tables,
			'mapped, mappings' => scalar @mappings,
			'running, threads' => $status{Threads} // 0);

		$gauges{"$name: $_"} = max($gauges{"$name: $_"} // 0, $own{$_}) foreach keys %own;
	}
	return %gauges;
}

# Clients go by their application_name. Those without one, like autovacuum's workers, are too short-lived to leak.
sub server_processes
{
	my ($node, $session) = @_;
	my %pids = (postmaster => [ $node->postmaster_pid ]);

	push @{ $pids{ $_->[0] } }, $_->[1] foreach rows($session, q{
		select case backend_type when 'client backend' then 'backend of ' || application_name else backend_type end, pid from pg_stat_activity
		where backend_type <> 'autovacuum worker' and (backend_type <> 'client backend' or application_name <> '')
		union select 'qlog ' || role, pid from qlog_stat_workers where pid not in (select pid from pg_stat_activity)});
	return ($node->name . ': all, connections' => $session->value("select count(*) from pg_stat_activity where backend_type = 'client backend'"),
		map { processes($node->name . " $_", @{ $pids{$_} }) } keys %pids);
}

# Files and bytes in each part of qlog's directory, and in the WAL. Directories count as files.
sub disk
{
	my ($node) = @_;
	my ($name, $top) = ($node->name, $node->qlog_dir);
	my %gauges = ("$name disk: pg_wal, bytes" => sum0 map { -s $_ || 0 } glob $node->data_dir . '/pg_wal/0*');
	my $count = sub {
		my $part = m{^\Q$top\E/([^/]+(?=/)|HISTORY)} ? $1 : 'top';

		$gauges{"$name disk: $part, files"}++;
		$gauges{"$name disk: $part, bytes"} += -s $_ || 0;
	};

	no warnings 'File::Find';    # The directory of a dropped queue may vanish during the walk.
	File::Find::find({ wanted => $count, no_chdir => 1 }, $top);
	return %gauges;
}

sub shared_state
{
	my ($node, $session) = @_;
	my $name = $node->name;

	return map { ("$name state: $_->[0], objects" => $_->[1], "$name state: $_->[0], bytes" => $_->[2], "$name state: $_->[0], pages" => $_->[3]) }
	  rows($session, 'select kind, objects, bytes, pages from qlog_stat_memory');
}

# All tables of qlog and qlog_jobs, with their indexes. The partitions of a table count as one.
sub tables
{
	my ($session) = @_;
	my %gauges;

	foreach my $table (rows($session, q{
		select c.oid::regclass, coalesce(pg_partition_root(c.oid), c.oid)::regclass from pg_class c
		join pg_depend d on (d.classid, d.objid, d.deptype) = ('pg_class'::regclass, c.oid, 'e')
		join pg_extension e on e.oid = d.refobjid where e.extname in ('qlog', 'qlog_jobs') and c.relkind = 'r'}))
	{
		my ($part, $whole) = @$table;
		my ($size) = rows($session, "select count(*), pg_total_relation_size('$part') from $part");

		$gauges{"table: $whole, rows"} += $size->[0];
		$gauges{"table: $whole, bytes"} += $size->[1];
	}
	return %gauges;
}

1;
