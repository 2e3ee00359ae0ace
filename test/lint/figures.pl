#!/usr/bin/perl
# The model of full/monitoring/figures.pl checks each column of each view, or QlogFigureColumns says why it does not.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin, "$FindBin::Bin/../perl";
use Lint;
use QlogFigureColumns;

my ($version) = text_of('qlog.control') =~ /^default_version\s*=\s*'([^']+)'/m;
my $script = text_of("sql/qlog--$version.sql");

# The OUT arguments of all functions of this name.
sub results_of
{
	my ($function) = @_;

	return map { /\bOUT "?(\w+)/g } $script =~ /^CREATE FUNCTION $function\((.*?)\)\s*(?:RETURNS|AS) /msg;
}

# The columns of a foreign table, or of a view that shows all results of a function, and perhaps those of an overload.
sub columns_of
{
	my ($view) = @_;

	if ($script =~ /^CREATE FOREIGN TABLE $view \((.*?)\)\s*SERVER/ms)
	{
		return map { /(\w+)/ } split /,/, $1;
	}
	if ($script =~ /^CREATE VIEW $view AS\s+SELECT \w+\.\*, (.*) FROM $view\(\) AS \w+;/m)
	{
		my $added = $1;

		return results_of($view), $added =~ / AS (\w+)$/ ? $1 : ();
	}
	my ($source, $is_function) = $script =~ /^CREATE VIEW $view AS SELECT \* FROM (\w+)(\(\))?;/m or return;

	return $is_function ? results_of($source) : columns_of($source);
}

my @views = $script =~ /^CREATE (?:VIEW|FOREIGN TABLE) (\w+)/mg;
my %is_view = map { $_ => 1 } @views;
my (@unlisted, @stale);

foreach my $view (grep { !$UNCHECKED_VIEWS{$_} } @views)
{
	my %reasons = %{ $UNCHECKED_COLUMNS{$view} // {} };
	my %listed = map { $_ => 1 } @{ $KEYS{$view} // [] }, @{ $CHECKED{$view} // [] }, grep { $reasons{$_} } keys %reasons;
	my @columns = columns_of($view);

	push @unlisted, $view unless @columns;
	push @unlisted, map { "$view.$_" } grep { !delete $listed{$_} } @columns;
	push @stale, map { "$view.$_" } sort keys %listed;
}
push @stale, grep { !$is_view{$_} } sort keys %CHECKED, keys %UNCHECKED_COLUMNS, keys %UNCHECKED_VIEWS;

rule('test/perl/QlogFigureColumns.pm lists each column of a view, as checked or with a reason', @unlisted);
rule('it lists nothing else', @stale);

done_linting();
