#!/usr/bin/perl
# The table in src/pg/module/README.md has each hook that the source installs, in the order of the calls. Prints TAP.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util 'uniq';

my $page = 'src/pg/module/README.md';

# A variable whose name begins with "previous" only keeps the next hook of the chain.
my $installation = qr/\b(?!previous)(?<hook>\w+_hook)\s*=(?!=|\s*previous)/;

# Each hook is written as "VARIABLE in FILE".
my (@listed, @installed, %function_named);

my $table = text_of($page);
push @listed, "$1 in src/pg/$2" while $table =~ /^\| `(\w+)` \| `(\S+)` \| \w/mg;

foreach my $file (@pg)
{
	my $code = code_of($file);

	push @installed, "$+{hook} in $file" while $code =~ /$installation/g;
	$function_named{$1} = { file => $file, body => $2 } while $code =~ /^(\w+)\((.*?)^\}/msg;
}

# Returns the hooks that a function installs, by itself or through functions named *_init, in that order.
sub installed_by
{
	my ($name) = @_;
	my $function = $function_named{$name} or return;
	my $body = $function->{body};
	my @hooks;

	while ($body =~ /$installation|\b(?<callee>\w+_init)\(/g)
	{
		push @hooks, defined $+{hook} ? "$+{hook} in $function->{file}" : installed_by($+{callee});
	}
	return @hooks;
}

# The hook that is installed last is called first. A process that runs handlers installs further hooks after _PG_init.
my @called = reverse map { installed_by($_) } qw(_PG_init qlog_handler_main qlog_jobs_run_begin);

sub order_offences
{
	my ($variable) = @_;
	my $in_table = join ', ', map { /^$variable in (.*)/ } @listed;
	my $in_source = join ', ', map { /^$variable in (.*)/ } @called;

	return $in_table eq $in_source ? () : "$variable has the order $in_source";
}

my %missing_rows;
$missing_rows{$_}++ foreach @installed;
$missing_rows{$_}-- foreach @listed;

rule("$page lists each hook", grep { $missing_rows{$_} > 0 } uniq @installed);
rule('each listed hook is installed', grep { $missing_rows{$_} < 0 } uniq @listed);
rule('the rows of each hook are in the order of the calls', map { order_offences($_) } uniq map { /^(\w+)/ } @listed);
done_linting();
