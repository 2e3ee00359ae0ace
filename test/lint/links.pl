#!/usr/bin/perl
# The links between our pages lead to files and headings that exist, and their SQL can be pasted into psql. Needs no build and no network.

use strict;
use warnings;

use Cwd 'abs_path';
use FindBin;
use lib $FindBin::Bin;
use Lint;

my @pages = grep { /\.md$/ } @tracked;
my %is_released = map { ("sql/$_" => 1) } text_of('test/releases/scripts.sha256') =~ /(\S+)$/mg;    # and so cannot follow a page
my @shipped = grep { m{^(src/|sql/qlog|doc/man/)} && !/\.md$/ && !$is_released{$_} } @tracked;

# Returns a page without its blocks of code.
sub prose_of
{
	return text_of($_[0]) =~ s/^ *```.*?^ *```$//msgr;
}

# Returns the set of a page's anchors. A heading gets its anchor as on GitHub, and src/packaging/website.py does the same.
sub anchors_of
{
	return { map { (lc =~ s/[^\w -]//gr =~ tr/ /-/r) => 1 } prose_of($_[0]) =~ /^#+ (.*)/mg };
}

# Says whether a page exists, and has the anchor that may follow its path.
sub address_exists
{
	my ($page, $anchor) = split /#/, $_[0];

	return -e $page && (!defined $anchor || anchors_of($page)->{$anchor});
}

# Returns the addresses of the manual that a file names, but that do not exist.
sub missing_pages_in
{
	my ($file) = @_;

	return map { "$file: $_" } grep { !address_exists($_) } text_of($file) =~ m{\b(doc/[\w/-]+\.md(?:#[\w-]+)?)}g;
}

# Returns the lines of a page's SQL whose meta-command would take the next lines of a paste as its arguments.
# Two backslashes end a command, unless it is one of those that take the whole line. COPY does not see the rows of the same paste.
sub unended_commands_of
{
	my ($page) = @_;
	my @lines = map { /^(.*)\n(?=\s*\S)/mg } text_of($page) =~ /^ *```(?:sql|plpgsql)\n(.*?)^ *```$/msg;

	return map { "$page: $_" } grep {
		my $bare = s/'[^']*'|--.*//gr;

		$bare =~ /\\(?:!|(?:copy|ef|ev|h|help|sf|sv)\b)|\bFROM STDIN\b/i || ($bare =~ /\\[a-z]/ && $bare !~ /\\\\\s*$/);
	} @lines;
}

my %anchors = map { abs_path($_) => anchors_of($_) } @pages;
my (@no_file, @no_heading, @to_internals, %listed);

foreach my $page (@pages)
{
	foreach my $link (prose_of($page) =~ s/`[^`\n]*`//gr =~ /\]\((?!https?:|mailto:)([^)]+)\)/g)
	{
		my ($path, $anchor) = split /#/, $link;
		my $target = $path eq '' ? $page : $page =~ s{[^/]*$}{$path}r;

		unless (-e $target)
		{
			push @no_file, "$page: $link";
			next;
		}
		push @no_heading, "$page: $link" if defined $anchor && !$anchors{ abs_path($target) }{$anchor};
		$listed{$target} = 1 if $page =~ m{^doc/(?:README|internals/contributing)\.md$};
		push @to_internals, "$page: $link" if $page =~ m{^doc/(?!internals/)} && $path =~ m{\binternals/};
	}
}
rule('each link leads to a file', @no_file);
rule('each anchor is a heading of its page', @no_heading);
rule('the contents, or else the page for contributors, list each page', grep { m{^doc/(?!README|internals/contributing)} && !$listed{$_} } @pages);
rule("no user's page relies on doc/internals", @to_internals);
rule('each page that a hint, an alert, a package or the console names is there', map { missing_pages_in($_) } @shipped);
rule('no meta-command of psql swallows the rest of a pasted block', map { unended_commands_of($_) } @pages);

done_linting();
