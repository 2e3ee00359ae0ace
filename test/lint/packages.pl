#!/usr/bin/perl
# The shape of the Python and Node.js packages: the order of their rooms and files, and what must stay in one room. Prints TAP.
#
# The rooms come from the table in src/clients/README.md.

use strict;
use warnings;
use FindBin;
use lib $FindBin::Bin;
use Encode qw(decode_utf8);
use File::Basename qw(dirname);
use Lint;

my $columns_max = 100;
my $roots = qr{^src/clients/(?:python/qlog_pg|node/lib)/};
my @sources = grep { /$roots.*\.(py|js)$/ } @tracked;

my @rooms = text_of('src/clients/README.md') =~ m{^\| (?:`(\w+)/`|the (top)) \|}mg;
@rooms = grep { defined } @rooms;
my %rank = map { $rooms[$_] => $_ } 0 .. $#rooms;

# The path is relative to a package's root. Django's tasks are a folder of the top.
sub room_of
{
	my ($folder) = $_[0] =~ m{^(\w+)/};

	return defined $folder && exists $rank{$folder} ? $folder : 'top';
}

# The paths, relative to the package's root, of the package's own modules that a file imports.
sub imports_of
{
	my ($file) = @_;
	my $text = text_of($file);
	my @paths;

	if ($file =~ /\.js$/)
	{
		@paths = $text =~ /\brequire\('(\.[^']*)'\)/g;
	}
	else
	{
		# One dot is the file's own folder, and each further dot leads up.
		while ($text =~ /^\s*from (\.+)([\w.]*) import (\([^)]*|.*)/mg)
		{
			my ($up, $module, $names) = ('../' x (length($1) - 1), $2, $3);

			# Each name may be a module too, as in "from ..call import watching".
			push @paths, map { $up . tr{.}{/}r . '/' } grep { length } $module, map { $module ? "$module.$_" : $_ } $names =~ /\w+/g;
		}
	}
	foreach my $path (@paths)
	{
		$path = dirname($file =~ s/$roots//r) . "/$path";
		$path =~ s{(^|/)(\./)+}{$1}g;
		1 while $path =~ s{\w+/\.\./}{};
	}
	return @paths;
}

# The numbers of a file's lines for which CODE is true, each as an offence.
sub lines_where
{
	my ($file, $code) = @_;
	my @lines = split /\n/, text_of($file);

	return map { "$file:" . ($_ + 1) } grep { $code->($lines[$_]) } 0 .. $#lines;
}

my @upward;

foreach my $file (@sources)
{
	my $room = room_of($file =~ s/$roots//r);

	push @upward, map { "$file uses $_" } grep { $rank{ room_of($_) } > $rank{$room} } imports_of($file);
}
rule('a room of a package uses only the rooms above it in the table', @upward);

# The files that each file imports, even if only for a type or inside a function.
my %is_source = map { $_ => 1 } @sources;
my %imported;

foreach my $file (@sources)
{
	my ($root, $ending) = $file =~ /($roots).*\.(\w+)$/;

	$imported{$file} = [ grep { $is_source{$_} } map { $root . s{(/|\.js)$}{}r . ".$ending" } imports_of($file) ];
}

# A file that imports none of the files that are left, or that none of them imports, is in no circle.
while (1)
{
	my %is_imported = map { $_ => 1 } map {@$_} values %imported;
	my @outside = grep { !$is_imported{$_} || !grep { $imported{$_} } @{ $imported{$_} } } keys %imported;

	last if !@outside;
	delete @imported{@outside};
}
rule('the imports of a package form no circle', sort keys %imported);

rule('both packages have each room', grep { !-d } map { ("src/clients/python/qlog_pg/$_", "src/clients/node/lib/$_") } grep { $_ ne 'top' } @rooms);

my $does_io = qr/^\s*(?:import|from)\s(?:psycopg|socket|os|threading|asyncio|logging|time)\b
  | require\('(?:pg|node:(?:net|fs|timers|child_process))
  | \b(?:await|setTimeout|setInterval|console\.\w+|performance\.now|Date\.now)[ (]/x;
rule('the rules do no I/O, and read no clock',
	map { lines_where($_, sub { $_[0] =~ $does_io && $_[0] !~ m{^\s*(#|//|/?\*)} }) } grep { m{${roots}rules/} } @sources);

# The formatters leave long comments and strings as they are.
rule("no line of the packages or of qlog_move is longer than $columns_max columns",
	map { lines_where($_, sub { length(decode_utf8($_[0])) > $columns_max }) } grep { m{^src/(clients|move)/.*\.(py|[cm]?js|m?ts)$} } @tracked);

done_linting();
