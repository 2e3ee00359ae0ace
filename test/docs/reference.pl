#!/usr/bin/perl
# reference.pl FROM TO: reads the reference in the directory FROM, and writes it up to date into TO.
# It needs a new cluster with the extension, which it finds by the PG* variables. "make reference" and a test run it.
#
# The pages are written by hand, with a section "## name" for each function, view and type. This program fills in the
# summaries and errors from the COMMENTs, the signatures, the types of columns, the facts of settings, the index, and the
# output of the examples. It fails if an object, argument, column or setting is not described, or no longer exists.
#
# An example must raise an error exactly if it says "-- fails". Output after "Your rows will differ:" is kept as long as
# its column names are right; empty the block to renew it.

use strict;
use warnings;

use File::Path qw(make_path);
use FindBin;
use IPC::Run ();
use JSON::PP;
use List::Util qw(pairs uniq);

my ($from, $to) = @ARGV;
my (%forms, @described, @faults);

# The causes of the SQLSTATEs that a COMMENT may list without an explanation.
my %usual_cause = (
	22004 => 'a required argument is NULL',
	25006 => 'read-only transaction or standby',
	42501 => 'no privilege',
	42602 => 'invalid name',
	42622 => 'name too long',
	42704 => 'no such queue',
	42939 => 'reserved name',
	53100 => 'the disk is full',
	53200 => 'qlog.state_memory is full',
	55006 => 'the pop is uncommitted in another session',
	'57P03' => 'qlog is still recovering',
	58030 => 'a file cannot be read or written',
	XX000 => 'a fault of qlog',
	XX001 => 'a file is damaged');

sub slurp
{
	open(my $file, '<', $_[0]) or die "cannot read $_[0]: $!\n";
	local $/;
	return scalar <$file>;
}

sub write_page
{
	my ($page, $text) = @_;

	open(my $file, '>', "$to/$page") or die "cannot write $to/$page: $!\n";
	print $file $text;
	close $file or die "cannot write $to/$page: $!\n";
	return;
}

# Returns the rows and errors that a script prints.
sub psql
{
	my ($script, @options) = @_;
	my $output;

	local @ENV{qw(PGTZ PGDATESTYLE PGOPTIONS)} = ('UTC', 'ISO', '-c client_min_messages=warning');
	IPC::Run::run([ qw(psql -Xq -v VERBOSITY=terse), @options ], '<', \$script, '>&', \$output) or die $output;
	return $output =~ s/ +$//mgr;
}

sub query { return psql($_[0], qw(-At -v ON_ERROR_STOP=1)) }
sub short_types { return $_[0] =~ s/timestamp with time zone/timestamptz/gr }
sub mark_names { return $_[0] =~ s/\b((?:qlog\.\w+|[a-z]+_\w+)(?:\[\]|\([\w, ]*\))?)/`$1`/gr }
sub names_in { return $_[0] =~ /`(\w+)`/g }

sub arguments_of
{
	return map { s/^IN //r =~ s/::.*//r } grep { !/^OUT / } split /, /, short_types($_[0]{arguments} // '');
}

sub compare_names
{
	my ($what, $written, $real) = @_;
	my %written = map { $_ => 1 } @$written;
	my %real = map { $_ => 1 } @$real;

	push @faults, map { "$what $_ is not described" } grep { !$written{$_} } sort keys %real;
	push @faults, map { "$what $_ does not exist" } grep { !$real{$_} } sort keys %written;
	return;
}

# Returns the summary and signature of one form. A later overload omits a long tail of arguments that the first one shows.
sub synopsis
{
	my ($form, $first) = @_;
	my $summary = mark_names($form->{comment} =~ s/\nErrors: .*//sr =~ s/\n +/ /gr);
	my @arguments = arguments_of($form);
	my @first = arguments_of($first);

	return "*\u$form->{kind}.* $summary\n\n" unless defined $form->{result};
	splice(@arguments, 2, @arguments, '...')
	  if $form != $first && @arguments > 3 && "@arguments[2 .. $#arguments]" eq "@first[2 .. $#first]";

	my $list = length("@arguments") > 60 ? "\n    " . join(",\n    ", @arguments) . "\n" : join(', ', @arguments);
	my $call = "$form->{name}($list)";

	$call = $form->{kind} eq 'procedure' ? "CALL $call" : "$call RETURNS " . short_types($form->{result});
	return "$summary\n\n```text\n$call\n```\n\n";
}

# Turns the sentences "Errors: ..." of all forms into one table. Words such as "and at COMMIT" apply to all later codes.
sub error_table
{
	my ($name) = @_;
	my %causes;

	foreach my $errors (map { $_->{comment} =~ s/\n +/ /gr =~ /^Errors: (.*)\./m } @{ $forms{$name} })
	{
		my $occasion = '';

		while ($errors =~ /(?:, and ([\w ]+?) )?\b([0-9A-Z]{5})\b(?: \((.*?)\))?/g)
		{
			$occasion = "$1: " if defined $1;
			push @{ $causes{$2} }, $occasion . ($3 // $usual_cause{$2} // die "the COMMENT of $name must explain $2\n");
		}
		$causes{ %causes ? 'others' : 'all' } = ["as in $1"] if $errors =~ /those of (?!$name\b)(.*)/;
	}
	return '' unless %causes;
	return join '', "| SQLSTATE | cause |\n|---|---|\n",
	  (map { "| $_ | " . mark_names(join '; ', @{ $causes{$_} }) . " |\n" } sort keys %causes), "\n";
}

# Checks the section of one object, and returns it with its generated parts renewed.
sub renew_section
{
	my ($name, $text) = @_;

	push @described, $name;

	my $forms = $forms{$name} or return $text;
	my $columns = $forms->[0]{columns} // {};
	my $synopsis = join '', map { synopsis($_, $forms->[0]) } @$forms;
	my $errors = error_table($name);
	my %rows = (argument => '', column => '', $text =~ /^\| (argument|column) \|.*\n.*\n((?:\|.*\n)+)/mg);
	my %real = (argument => [ map { /(?:INOUT )?(\w+)/ } map { arguments_of($_) } @$forms ], column => [ keys %$columns ]);
	my $types = sub {
		my @types = map { short_types($columns->{$_} // '') } names_in("$_[0]");
		return uniq(@types) == 1 ? $types[0] : join ', ', @types;
	};
	my $typed = $rows{column} =~ s/^\|([^|]*)\|[^|]*/"|$1| " . $types->($1) . ' '/mger;

	compare_names("$name: $_", [ map { names_in($_) } $rows{$_} =~ /^\|([^|]*)/mg ], $real{$_}) foreach sort keys %real;
	$text =~ s/\| type \| meaning \|\n.*\n\K\Q$rows{column}\E/$typed/;
	$text =~ s/\A\n(?:<!-- from the catalog -->.*?<!-- end -->\n\n)?/\n<!-- from the catalog -->\n\n$synopsis<!-- end -->\n\n/s;
	$text =~ s/^(?:\| SQLSTATE .*\n(?:\|.*\n)+\n)?(?=\*\*Example)/$errors/m;
	push @faults, "$name has no example"
	  unless $forms->[0]{kind} eq 'type' || $text =~ /^\*\*Example\*\*\n\n```sql\n[^`]*\b$name\b/m;
	return $text;
}

# Returns the part of an example's output that is the same in every run.
sub stable_part
{
	my ($output, $varies) = @_;

	return $varies ? $output =~ s/\n.*| //sgr : $output =~ s/\b[0-9a-f]{8}-[0-9a-f-]{27}\b/id/gr;
}

# Runs the examples of a page in one session with a new extension, and returns the page with their output.
sub renew_examples
{
	my ($page, $text) = @_;
	my $script = join "\\echo NEXT\n", "SET client_min_messages = error; DROP SCHEMA public CASCADE; CREATE SCHEMA public;\n"
	  . "CREATE EXTENSION qlog; RESET client_min_messages;\n", $text =~ /^```sql\n([^`]*)/mg;
	my ($setup, @outputs) = map { s/\n+\z/\n/r } split /^NEXT\n/m, psql($script), -1;
	my $renew = sub {
		my ($code, $varies, $old) = @_;
		my $new = shift @outputs;

		push @faults, "$page: unexpected outcome of\n$code$new" if $code =~ /-- fails/ xor $new =~ /^ERROR:/m;
		return stable_part($old, $varies) eq stable_part($new, $varies) ? $old : $new;
	};

	die $setup if $setup ne '';
	$text =~ s/^```sql\n([^`]*)```\n\n(Your rows will differ:\n\n)?```text\n\K([^`]*)/$renew->($1, $2, $3)/mge;
	push @faults, "$page: an example has no block for its output" if @outputs;
	return $text;
}

# Fills in each setting's row between its name and its example, and checks that the server accepts the example.
sub renew_settings
{
	my ($text, $settings) = @_;
	my $row = qr/^\| `(qlog\.\w+)` .*\| `(.*)` \|$/m;
	my @examples = pairs $text =~ /$row/g;

	compare_names('setting', [ map { $_->[0] } @examples ], [ keys %$settings ]);
	query(join '', (map { "ALTER SYSTEM SET $_->[0] = $_->[1];\n" } grep { $settings->{ $_->[0] } } @examples), 'ALTER SYSTEM RESET ALL');
	return $text =~ s/$row/join ' | ', "| `$1`", @{ $settings->{$1} || [] }, "`$2` |"/ger;
}

my $catalog = decode_json(query(slurp("$FindBin::Bin/reference.sql")));
my $index = slurp("$from/reference.md");

push @{ $forms{ $_->{name} } }, $_ foreach @{ $catalog->{objects} };
make_path("$to/reference");
foreach my $page (uniq $index =~ m{\((reference/[\w-]+\.md)\)}g)
{
	my $text = slurp("$from/$page");
	my $links = join ', ', map { "[`$_`]($page#$_)" } $text =~ /^## ([a-z]\w+)$/mg;

	$text =~ s/^## ([a-z]\w+)\n\K(.*?)(?=^## |\z)/renew_section($1, $2)/msge;
	$text = renew_settings($text, $catalog->{settings}) if $page eq 'reference/settings.md';
	write_page($page, renew_examples($page, $text));
	$index =~ s/\(\Q$page\E\) \|\K.*/ $links |/;
}
write_page('reference.md', $index);
compare_names('object', \@described, [ keys %forms ]);
die map { "doc/reference: $_\n" } @faults if @faults;
