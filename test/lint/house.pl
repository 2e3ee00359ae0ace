#!/usr/bin/perl
# The shape of src/: the order of rooms, no circles, names, comments and assertions. Prints TAP, and a
# table of figures by room. It reads text only and needs no build, so it can be run by itself.
#
# The rooms come from the table in doc/internals/architecture.md.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Lint;
use List::Util qw(sum0 uniq);

my $readme_lines_max = 60;
my $pg_room_lines_max = 13_000;

# Words that no name may contain, and what to say instead. The files FLOOR, LANES and dirx-*.qdx keep their names, which are part
# of the format on disk.
my %retired = (
	lane => 'side queue or layout',
	floor => 'low-water mark',
	dirx => 'merged index',
	glance => 'view',
	dying => 'exhausted',
	spot => 'location or damaged place',
	pushing => 'in use',
	verifying => 'progress of verify',
	board => 'registry',
	crew => 'worker pool',
	setback => 'transient failure',
	map { $_ => 'credit' } qw(promise promised unpromise unreserve coming));

my @rooms = text_of('doc/internals/architecture.md') =~ m{^\| \[([\w/]+)\]\(\.\./\.\./src/\1/README\.md\)}mg;
my %rank = map { $rooms[$_] => $_ } 0 .. $#rooms;
my %functions = map { $_ => [ functions_of($_) ] } @src;

sub room_of { return $_[0] =~ s{^src/|/[^/]*$}{}gr; }
sub stem_of { return $_[0] =~ s{.*/|\.[ch]$}{}gr; }
sub length_of { return $_[0]{close} - $_[0]{open} + 1; }

# Calls CODE with the file and each of its functions, and returns an offence for each true answer.
sub offending_functions
{
	my ($code) = @_;
	return map {
		my $file = $_;
		map { "$file:$_->{top}: $_->{name}" } grep { $code->($file, $_) } @{ $functions{$file} }
	} @src;
}

# ------------------------------------------------------------------------------------------------
# Rooms and circles
# ------------------------------------------------------------------------------------------------

# A file uses the headers that it includes, and the files that define the functions that it calls. An
# inline function of a header counts as a function of the .c file beside it, so that it cannot hide a circle.
my (%home, %uses, @roomless);
foreach my $file (@src)
{
	my $source = $file =~ s/\.h$/.c/r;

	$home{ $_->{name} } = -f $source ? $source : $file
	  foreach grep { !$_->{static} || $file ne $source } @{ $functions{$file} };
}
foreach my $file (@src)
{
	foreach my $name (map { $_->[1] =~ /^"(.*)"/ } includes_of($file))
	{
		$uses{$file}{"src/$name"} = 'an include' if -f "src/$name";
		push @roomless, "$file: $name" if -f 'src/' . room_of($file) . "/$name";
	}
	next if $file =~ /\.h$/;
	$uses{$file}{ $home{$_} } = $_
	  foreach grep { ($home{$_} // $file) ne $file } code_of($file) =~ /(?<![\w.>])(\w+)/g;
}

my @upward = map {
	my $file = $_;
	map { "$file uses $_ by $uses{$file}{$_}" }
	  grep { ($rank{ room_of($_) } // 0) > ($rank{ room_of($file) } // 0) } sort keys %{ $uses{$file} }
} @src;

my (%visited, @circles);

sub find_circles
{
	my ($file, @path) = @_;
	my ($first) = grep { $path[$_] eq $file } 0 .. $#path;

	push @circles, join ' -> ', @path[ $first .. $#path ], $file if defined $first;
	return if $visited{$file}++;
	find_circles($_, @path, $file) foreach sort keys %{ $uses{$file} };
	return;
}
find_circles($_) foreach @src;

sub readme_offences
{
	my ($room) = @_;
	my $page = "src/$room/README.md";

	return "$page is missing" unless -f $page;
	my $text = text_of($page);
	return (
		($text =~ tr/\n//) > $readme_lines_max ? "$page is longer than a page" : (),
		(map { "$page has no section $_" } grep { $text !~ /^## $_$/m } qw(Files Invariants Locks)),
		map { "$page does not name $_" } grep { $text !~ /`$_\.[ch]`/ }
		  uniq map { stem_of($_) } grep { room_of($_) eq $room } @src);
}

rule('each source file is in a room of doc/internals/architecture.md', grep { !exists $rank{ room_of($_) } } @src);
rule('includes name the room', @roomless);
rule('a room uses only the rooms above it', @upward);
rule('no files form a circle', @circles);
rule("no room of pg has more than $pg_room_lines_max lines",
	grep { my $room = $_; $pg_room_lines_max < sum0 map { text_of($_) =~ tr/\n// } grep { room_of($_) eq $room } @src } grep { m{^pg/} } @rooms);
rule('only return.h makes or changes a QcReturn',
	grep { !m{/return\.h$} && code_of($_) =~ /\(QcReturn\)|\bQcReturn\s+\w+ = \{|\bQcReturn\b.*\bhow\.\w+ =[^=]/s } @src);
rule('each room has a README of a page that names all its files', map { readme_offences($_) } @rooms);

# ------------------------------------------------------------------------------------------------
# Names
# ------------------------------------------------------------------------------------------------

my %files_defining;
foreach my $file (@src)
{
	$files_defining{ $_->{name} }{$file} = 1 foreach @{ $functions{$file} };
}

rule('no two functions have one name, so profiles and breakpoints tell them apart',
	offending_functions(sub { keys %{ $files_defining{ $_[1]{name} } } > 1 }));

{
	my $words = join '|', sort keys %retired;
	my @found;

	foreach my $file (@src)
	{
		foreach my $name (uniq code_of($file) =~ /\w+/g)
		{
			my ($word) = lc($name =~ s/([a-z])([A-Z])/$1_$2/gr) =~ /(?:^|_)($words)s?(?:_|$)/ or next;

			push @found, "$file: $name (say $retired{$word})";
		}
	}
	rule('no name contains a retired word', @found);
}

{
	my %count;
	my @tests = grep { m{^test/(?:t|full|long)/} } @tracked;

	# Logs are named without the folder, and test/run lists a test by its number alone.
	my %key_of = map { $_ => (m{/(?|(\d{3})_\w+|([a-z]\w+))\.pl$})[0] // '' } @tests;

	$count{$_}++ foreach values %key_of;
	rule('each TAP test has a name or a number of its own', grep { $key_of{$_} eq '' || $count{ $key_of{$_} } > 1 } @tests);
	rule('helpers stand apart from unit tests', grep { m{^test/unit/(?!test_\w+\.c$|support/)} } @tracked);
}

# A page or a comment may name a source file by any end of its path.
{
	my %known = map { $_ => 1 } qw(fd.c postgres.h lmdb.h pan.c);    # files of other projects
	my @found;

	foreach my $file (@tracked)
	{
		my $path = $file;
		do { $known{$path} = 1 } while $path =~ s{^[^/]*/}{};
	}
	foreach my $file (@c, grep { /\.md$/ } @tracked)
	{
		my $prose = $file =~ /\.md$/ ? text_of($file) : join "\n", text_of($file) =~ m{/\*.*?\*/}gs;

		push @found, map { "$file: $_" } grep { !$known{$_} } uniq $prose =~ m{(?<![\w*/<])(\w[\w/]*\.(?:[ch]|pl))\b}g;
	}
	rule('no page and no comment names a source file that is not there', @found);
}

# ------------------------------------------------------------------------------------------------
# Comments and assertions
# ------------------------------------------------------------------------------------------------

# A public function is explained in its header, where one comment may cover a paragraph of declarations.
my %explained;
foreach my $paragraph (map { split /\n\n/, text_of($_) } grep { /\.h$/ } @src)
{
	next unless $paragraph =~ m{^/\*};
	$explained{$_} = 1 foreach $paragraph =~ /^extern [^;(]*?(\w+)\(/mg;
}

sub has_comment { return $_[0]{above} =~ m{\*/\s*$} || $explained{ $_[0]{name} }; }

sub bare_structs
{
	my ($file) = @_;
	return map { "$file: $_" } text_of($file) =~ m{(?<!\*/\n)^((?:typedef |static (?:const )?)?struct\b.*)\n\{}mg;
}

# The figures of some files: lines, functions and their lengths, comments, assertions.
sub figures_of
{
	my @files = @_;
	my @all = map { @{ $functions{$_} } } @files;
	my @length = sort { $a <=> $b } map { length_of($_) } @all;
	my $lines = sum0 map { text_of($_) =~ tr/\n// } @files;
	my $comment_lines = sum0 map { 1 + tr/\n// } map { text_of($_) =~ m{/\*.*?\*/}gs } @files;
	my $assertions = () = map { code_of($_) =~ /^\t+(?:assert|Assert|qc_assert\w*)\(/mg } @files;

	return ($lines, scalar @all, @length[ @all / 2, @all * 9 / 10, -1 ], 100 * $comment_lines / $lines,
		100 * grep({ has_comment($_) } @all) / @all, $assertions / @all);
}

rule('each struct has a comment', map { bare_structs($_) } @src);

print "## room             lines functions median p90 longest comment-lines commented assertions\n";
foreach my $part (@rooms, 'core', 'pg', '')
{
	printf "## %-15s %6d %9d %6d %3d %7d %12d%% %8d%% %10.2f\n", $part || 'all', figures_of(grep { m{^src/$part} } @src);
}
done_linting();
