# What the lint programs share: the files of the tree, a rough reading of C, and TAP output.
package Lint;

use strict;
use warnings;
use Exporter 'import';

our @EXPORT = qw(@tracked @core @store @pg @bin @src @c
  text_of code_of each_line includes_of functions_of rule done_linting);

# ------------------------------------------------------------------------------------------------
# Reading the tree
# ------------------------------------------------------------------------------------------------

our @tracked = grep { -f } split /\n/, `git ls-files --cached --others --exclude-standard 2>/dev/null`;

# Without git: all files but those that .gitignore names.
unless (@tracked)
{
	my $built = join ' ', map { chomp; "-not -path '" . (m{^/} ? '.' : '*/') . "$_" . (m{/$} ? "*'" : "'") } `cat .gitignore`;
	@tracked = split /\n/, `find . -type f -not -path './.git/*' $built | sed 's,^./,,'`;
}

our @core = grep { m{^src/core/.*\.[ch]$} } @tracked;
our @store = grep { m{^src/store/.*\.[ch]$} } @tracked;
our @pg = grep { m{^src/pg/.*\.[ch]$} } @tracked;
our @bin = grep { m{^src/bin/.*\.[ch]$} } @tracked;
our @src = (@core, @store, @pg, @bin);
our @c = (@src, grep { m{^test/.*\.[ch]$} } @tracked);

my (%text, %code);

sub text_of
{
	my ($file) = @_;
	return $text{$file} if exists $text{$file};
	open(my $in, '<', $file) or die "cannot read $file: $!\n";
	local $/;
	my $all = <$in>;
	return $text{$file} = defined $all ? $all : '';
}

# The text of a C file with comments, strings and character constants blanked out, line for line.
sub code_of
{
	my ($file) = @_;
	return $code{$file} if exists $code{$file};
	my $all = text_of($file);

	$all =~ s{(/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*')}
			 {blank($1)}gse;
	return $code{$file} = $all;
}

sub blank
{
	my ($piece) = @_;
	return $piece if $piece =~ m{^//};    # kept: its own rule looks for it
	my $first = substr $piece, 0, 1;
	$piece =~ s/[^\n]/ /g;
	substr($piece, 0, 1) = substr($piece, -1) = $first if $first ne '/' && length $piece > 1;
	return $piece;
}

# Calls CODE with (line, line number, previous lines) for each line of the text.
sub each_line
{
	my ($all, $code) = @_;
	my $number = 0;
	$code->($_, ++$number) foreach split /\n/, $all;
	return;
}

# Include lines of a file: pairs of line number and name with its brackets.
sub includes_of
{
	my ($file) = @_;
	my @found;
	each_line(text_of($file), sub {
		push @found, [ $_[1], $1 ] if $_[0] =~ /^\s*#\s*include\s*([<"][^>"]+[>"])/;
	});
	return @found;
}

# The functions of a file: hashes with name, first line (of the return type), line of the opening
# and of the closing brace, whether static, and the line above. Relies on the layout: both braces
# stand alone in column one.
sub functions_of
{
	my ($file) = @_;
	my @lines = split /\n/, code_of($file);
	my @raw = split /\n/, text_of($file);
	my (@found, $open);

	for my $i (0 .. $#lines)
	{
		if ($lines[$i] =~ /^\{\s*$/ && $i > 0 && $lines[ $i - 1 ] =~ /\)\s*$/)
		{
			my $top = $i - 1;
			$top-- while $top > 0 && $lines[$top] !~ /^\w/;
			my ($name) = $lines[$top] =~ /^.*?\b(\w+)\s*\(/;
			$top-- if $top > 0 && $lines[$top] =~ /^\w+\s*\(/ && $lines[ $top - 1 ] =~ /^\w/;
			$open = { name => $name || '?', top => $top + 1, open => $i + 1,
				static => scalar($lines[$top] =~ /\bstatic\b/),
				above => $top > 0 ? $raw[ $top - 1 ] : '' };
		}
		elsif ($open && $lines[$i] =~ /^\}\s*$/)
		{
			$open->{close} = $i + 1;
			push @found, $open;
			undef $open;
		}
	}
	return @found;
}

# ------------------------------------------------------------------------------------------------
# TAP
# ------------------------------------------------------------------------------------------------

my $test_number = 0;
my $failures = 0;

# rule NAME, OFFENCES: one test.
sub rule
{
	my ($name, @offences) = @_;
	$test_number++;
	$failures++ if @offences;
	printf "%s %d - %s\n", @offences ? 'not ok' : 'ok', $test_number, $name;
	print "#   $_\n" foreach @offences;
	return;
}

sub done_linting
{
	print "1..$test_number\n";
	exit($failures ? 1 : 0);
}

1;
