# Runs the code on the pages of the documentation. Pages are named by their path in the source tree.
# A path with an anchor, as in a link, names one section with its subsections.

package QlogPage;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run ();
use PostgreSQL::Test::Utils;
use Test::More;

our @EXPORT = qw(block_sql_ok comment_blocks example_block page_blocks page_database page_installation page_sql_ok);

# Returns the text of a page in which each line outside the section with that anchor is empty, so that line numbers stay.
sub only_section
{
	my ($text, $anchor) = @_;
	my ($section, $in_code, $section_level) = ('', 0, 0);

	foreach my $line (split /^/, $text)
	{
		$in_code = !$in_code if $line =~ /^```/;
		if (!$in_code && $line =~ /^(#+) (.*)/)
		{
			my ($level, $heading) = (length $1, lc $2);

			$section_level = 0 if $level <= $section_level;
			$section_level = $level if $anchor eq $heading =~ s/[^\w -]//gr =~ tr/ /-/r;
		}
		$section .= $section_level ? $line : "\n";
	}
	return $section;
}

# Returns the code blocks of one language, as hashes of code, place and output. Each comment "=> text" stands for a line of output.
# A block of the language "output" may follow directly instead. It shows psql's tables, and is returned as "tables".
sub page_blocks
{
	my ($address, $language) = @_;
	my ($page, $anchor) = split /#/, $address;
	my $text = slurp_file("$ENV{TEST_INPUTS}/$page");
	my @blocks;

	$text = only_section($text, $anchor) if defined $anchor;
	while ($text =~ /^```$language\n(.*?)^```\n(?:```output\n(.*?)^```\n)?/msg)
	{
		my ($code, $tables, $line) = ($1, $2, 1 + (substr($text, 0, $-[0]) =~ tr/\n//));

		push @blocks, { code => $code, place => "$page:$line", tables => $tables, output => join('', $code =~ m{(?:--|//|\#) => ?(.*\n)}g) };
	}
	die "$address has no $language code" unless @blocks;
	return @blocks;
}

# Returns a file of doc/examples as a block.
sub example_block
{
	my ($name) = @_;
	my $code = slurp_file("$ENV{TEST_INPUTS}/doc/examples/$name");

	return { code => $code, place => "doc/examples/$name", output => join('', $code =~ m{(?:--|//|\#) => ?(.*\n)}g) };
}

# Returns the commands that a file's comments show, indented by four spaces, as such blocks. In Python, that is the opening docstring.
sub comment_blocks
{
	my ($path) = @_;
	my $text = slurp_file("$ENV{TEST_INPUTS}/$path");
	my $prose = $text =~ /\A"""(.*?)"""/s ? $1 : join '', $text =~ m{^(?://|\#|--) ?(.*\n)}mg;
	my @codes = map { s/^    //mgr } $prose =~ /^\n((?:    .*\n)+)/mg or die "the comments of $path show no commands";

	return map { { code => $_, place => $path, output => join('', m{(?:--|\#) => ?(.*\n)}g) } } @codes;
}

# Removes trailing space and message ids from psql's tables.
sub comparable_tables
{
	my ($tables) = @_;

	return $tables =~ s/\s+$//mgr =~ s/[0-9a-f]{8}-[0-9a-f-]{27}/ID/gr;
}

# Makes a database with the SQL of the README's installation. Its owner is the ordinary role "app".
sub page_database
{
	my ($node, $database) = @_;
	my ($sql) = slurp_file("$ENV{TEST_INPUTS}/README.md") =~ /^sudo [^\n]*psql [^\n]*<<SQL\n(.*?)^SQL$/ms or die 'the README makes no database';

	$sql =~ s/^CREATE ROLE .*\n// if $node->sql("select count(*) from pg_roles where rolname = 'app'");
	$node->sql($sql =~ s/\$PGUSER/app/gr =~ s/\bshop\b/"$database"/gr);
	return;
}

# Returns the statements with which the README installs qlog in its database "shop".
sub page_installation
{
	return (slurp_file("$ENV{TEST_INPUTS}/README.md") =~ /^\\connect shop\n(.*?)^SQL$/ms)[0] // die 'the README installs nothing';
}

# Discards the rows of each statement that is not followed by "-- =>". Dollar quotes are passed over.
sub mute_unshown
{
	my ($code) = @_;

	return $code =~ s{(\$\w*\$).*?\1(*SKIP)(*FAIL)|--[^\n]*(*SKIP)(*FAIL)|;(?=\n)(?!\n-- =>)}{ \\g /dev/null}msgr;
}

# Runs a block of SQL in a session of its own, and compares the rows that it shows.
# If a role is given, it runs the block, unless that begins with "-- As a superuser".
sub block_sql_ok
{
	my ($node, $database, $block, $role) = @_;
	my $format = defined $block->{tables} ? '--pset=footer=off' : '-At';
	my $code = defined $block->{tables} ? $block->{code} : mute_unshown($block->{code});
	my @role = defined $role && $block->{code} !~ /\A-- As a superuser/ ? ('-U', $role) : ();

	IPC::Run::run([ 'psql', '-Xq', $format, '-v', 'ON_ERROR_STOP=1', @role, '-d', $node->connstr($database), '-f', '-' ],
		'<', \$code, '>', \my $printed, '2>', \my $errors);

	# A comment such as "-- NOTICE:  text" shows the beginning of a message that the block must give.
	foreach my $message ($block->{code} =~ /^-- ((?:NOTICE|ERROR):  .*)/mg)
	{
		ok($errors =~ s/.*\Q$message\E.*\n(?:(?:DETAIL|HINT):.*\n)*//, "$block->{place} gives its message");
	}
	is($errors =~ s/.*NOTICE:  installing required extension .*\n//r, '', "$block->{place} runs");
	is($printed, $block->{output}, "$block->{place} gives what it says") if $block->{output} ne '';
	is(comparable_tables($printed), comparable_tables($block->{tables}), "$block->{place} prints its tables")
	  if defined $block->{tables};
	return;
}

# The same for all SQL blocks of a page, in order.
sub page_sql_ok
{
	my ($node, $database, $page, $role) = @_;

	block_sql_ok($node, $database, $_, $role) foreach page_blocks($page, 'sql');
	return;
}

1;
