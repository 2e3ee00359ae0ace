#!/usr/bin/perl
# Each finding of qlog_health has an alert, or the reference says that it needs none, because it is only for information.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(any pairs uniq);

my $PAGE = 'doc/reference/server.md';

# The codes that the source passes on. A code is the only text in such a call that has neither spaces nor capitals.
sub codes_in_source
{
	my $source = join '', map { text_of($_) } grep { m{^src/pg/health/.*\.c$} } @tracked;
	my @calls = $source =~ /\b(?:qlog_health_add|health_add_for_task|health_add_tally)\((.*?)\);$/msg;

	return (map { /"([a-z_]+)"/g } map { s/\w+\(.*//sr } @calls),
	  $source =~ /\.code = "(\w+)"/g,
	  $source =~ /^\t\{"(\w+)", "qlog_\w+",$/mg,
	  map { "limit_$_" } text_of('src/pg/figures/limit_walk.h') =~ /^\tRESOURCE\(\w+, "(\w+)"/mg;
}

# Returns each name in the first column of a table of the reference, with the prefix, and the cell of its alerts.
sub cells_in
{
	my ($head, $prefix) = @_;
	my ($table) = text_of($PAGE) =~ /^\Q$head\E\n\S+\n(.*?\n)\n/ms;

	return map { my ($names, $cell) = @$_; map { ("$prefix$_" => $cell) } $names =~ /`(\w+)`/g }
	  pairs $table =~ /^\| (.*?) \| .* \| (.*?) \|$/mg;
}

my %expression_of = text_of('src/monitoring/alerts.yml') =~ /- alert: (\w+)\n +expr: (.*?)\n {8}\w+:/sg;
my %cell_of = (cells_in('| code | means | alert |', ''), cells_in('| resource | at its limit | alert |', 'limit_'));
my %is_code = map { $_ => 1 } codes_in_source();

sub alerts_of { return ($cell_of{ $_[0] } // '') =~ /`(Qlog\w+)`/g }
sub has_reason { return ($cell_of{ $_[0] } // '') eq 'none for `info`' }

# The findings that an alert takes from qlog_health_findings. The older alerts have series of their own.
sub selected_by { return map { split /\|/ } ($expression_of{ $_[0] } // '') =~ /\bfinding=~?"([^"]*)"/g }

my (@unknown, @unselected, @repeated);

foreach my $code (sort keys %cell_of)
{
	foreach my $alert (alerts_of($code))
	{
		my @selected = selected_by($alert);

		push @unknown, "$code: $alert" unless $expression_of{$alert};
		push @unselected, "$code: $alert" if @selected && !any { $_ eq $code } @selected;
	}
}
foreach my $alert (sort keys %expression_of)
{
	push @repeated, map { "$_: $alert" } grep { join(' ', alerts_of($_)) ne $alert } uniq selected_by($alert);
}

rule("$PAGE gives each finding an alert, or says \"none for `info`\"",
	grep { !alerts_of($_) && !has_reason($_) } sort keys %is_code);
rule('it lists only findings that exist', grep { !$is_code{$_} } sort keys %cell_of);
rule('each of its alerts is in alerts.yml', @unknown);
rule('an alert that selects findings selects those that the page lists for it', @unselected);
rule('no alert selects a finding that the page gives to another alert, or to none', @repeated);

done_linting();
