# What one statement costs its session, in counts that do not depend on the load of the machine.
#
#   my $cost = cost_of($node, "select queue_pop('q')");
#
# The result is a hash: steps under the state lock, calls that read or write files, the bytes read, the peak of the session's
# memory above what it began with, and the statement's first value. cpu_us is only for reports. Needs a debug build and Linux.

package QlogCost;

use strict;
use warnings;

use Exporter 'import';
use PostgreSQL::Test::Utils;
use QlogWire;

our @EXPORT = qw(prepare_costs cost_of outgrown);

# What may differ between two runs of the same work, such as who writes the log, or how the allocator rounds.
my %noise = (steps => 600, calls => 40, bytes => 300_000, memory => 1_500_000);

# Call this once for each server.
sub prepare_costs
{
	my ($node) = @_;

	$node->sql(q{create function own_steps() returns int8 language c as 'qlog', 'qlog_debug_steps'});
	return;
}

sub _counters
{
	my ($session) = @_;
	my $steps = $session->value('select own_steps()');
	my $proc = '/proc/' . $session->pid;
	my %field = join('', map { -r "$proc/$_" ? slurp_file("$proc/$_") : () } qw(status io)) =~ /^(\w+):\s+(\d+)/mg;
	my ($cpu_ns) = -r "$proc/schedstat" ? split(' ', slurp_file("$proc/schedstat")) : 0;

	return { steps => $steps, calls => ($field{syscr} // 0) + ($field{syscw} // 0), bytes => $field{rchar} // 0,
		cpu_us => int($cpu_ns / 1000), size => $field{VmSize} * 1024, peak => $field{VmPeak} * 1024 };
}

# Each statement gets a new session, because the peak of a process never falls. With fails => 1 the value is its SQLSTATE.
sub cost_of
{
	my ($node, $sql, %params) = @_;
	my $session = QlogWire->to($node);
	my $before = _counters($session);
	my $result = $session->query($sql);
	my $after = _counters($session);

	$session->close;
	die substr($sql, 0, 300) . ": $result->{message}" if $result->{error} && !$params{fails};
	return { (map { $_ => $after->{$_} - $before->{$_} } qw(steps calls bytes cpu_us)),
		memory => $after->{peak} - $before->{size}, value => $result->{error} // $result->{rows}[0][0] };
}

# Describes each count that has grown by more than the factor.
sub outgrown
{
	my ($small, $large, $factor) = @_;

	# Long work sleeps now and then, more often on a busy machine, and each waking is a read.
	my %slack = (%noise, calls => $noise{calls} + $large->{steps} / 200);

	return map { "$_: $small->{$_} -> $large->{$_}" } grep { $large->{$_} > $small->{$_} * $factor + $slack{$_} } sort keys %noise;
}

1;
