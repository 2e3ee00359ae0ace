#!/usr/bin/perl
# reference.pl FROM TO: reads the reference in the directory FROM, and writes it up to date into TO.
# It needs a new cluster with qlog and qlog_jobs, which it finds by the PG* variables. "make reference" and a test run it.
#
# The pages are written by hand, with a section "## name" for each function, view and type. This program fills in the
# summaries from the COMMENTs, the signatures, the errors, the types of columns, the facts of settings, and the index.
# It fails if an object, argument, column or setting is not described, or no longer exists.
# A routine's section must begin with an example, and then have its arguments, its errors and its privileges, before any subsection.
#
# An argument is described by an item "- `name`: ..." in its section, or among the common ones in reference.md. A column is
# described by a row of a table. The words "arguments are as in `other`" and "columns are as in `other`" cover the rest.

use strict;
use warnings;

use File::Path qw(make_path);
use FindBin;
use IPC::Run ();
use JSON::PP;
use List::Util qw(uniq);

my ($from, $to) = @ARGV;
my (%forms, @common_arguments, @described, @faults);

# The SQLSTATEs that a COMMENT may list without an explanation. reference.md explains them once for all functions.
my %usual = map { $_ => 1 } qw(22004 25006 42501 42602 42622 42704 42939 53100 53200 55006 57P03 58030 XX000 XX001);

# The arguments that a signature leaves out, because they replace another one or need a list of queues.
my %variant = map { $_ => 1 } qw(queues queue_name queue_names fair payload_text payload_json payload_jsonb payload_bytes role_id);

# The functions whose forms exclude each other, so that each has a signature of its own.
my %has_alternatives = map { $_ => 1 } qw(queue_set queue_reset queue_pause queue_resume);

# The sentences on who sees a view, which the head of its page has once.
my $usual_readers = qr/\n(?:A role sees the queues on which it has a privilege, and pg_monitor sees all|Only members of pg_monitor may read it)\./;

# A name without an underscore looks like a word, so only its context in a COMMENT tells it.
my $short_name = qr/(?<=up to )batch|(?<=With )strict|(?<=With )snapshot|(?<=Either )payload|(?<=changed from )none|(?<=if )seq|undecided(?= is 0)/;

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

sub query
{
	my ($script) = @_;
	my $output;

	IPC::Run::run([qw(psql -XqAt -v ON_ERROR_STOP=1)], '<', \$script, '>&', \$output) or die $output;
	return $output;
}

sub short_types { return $_[0] =~ s/timestamp with time zone/timestamptz/gr =~ s/double precision\[/float8[/gr }
sub mark_names { return $_[0] =~ s/\b((?:qlog\.\w+|[a-z]+_\w+|$short_name)(?:\[\]|\([\w, ]*\))?)/`$1`/gr }
sub names_in { return $_[0] =~ /`(\w+)`/g }
sub listed_names { return map { names_in($_) } $_[0] =~ /^- ((?:`\w+`(?:, )?)+):/mg }
sub name_of { return $_[0] =~ s/^INOUT //r =~ s/ .*//r }
sub comment_of { return $_[0]{comment} =~ s/\n +/ /gr }

# Returns the declarations of a form's arguments, without "by_name", which only holds a place.
sub arguments_of
{
	return map { s/^IN //r =~ s/::.*//r } grep { !/^(?:OUT|(?:IN )?by_name) / } split /, /, short_types($_[0]{arguments} // '');
}

# Returns the names of the "arguments" or "columns" of an object, in all its forms.
sub real_names
{
	my ($name, $kind) = @_;
	my @forms = @{ $forms{$name} or die "$name does not exist\n" };

	return keys %{ $forms[0]{columns} // {} } if $kind eq 'columns';
	return map { name_of($_) } map { arguments_of($_) } @forms;
}

# The names in "implied" need no description here, and need not exist.
sub compare_names
{
	my ($what, $written, $real, @implied) = @_;
	my (%written, %real);

	$written{$_}++ foreach @$written;
	$real{$_} = 1 foreach @$real;
	push @faults, map { "$what $_ is described twice" } grep { $written{$_} > 1 } sort keys %written;
	push @faults, map { "$what $_ does not exist" } grep { !$real{$_} } sort keys %written;
	delete @real{ @$written, @implied };
	push @faults, map { "$what $_ is not described" } sort keys %real;
	return;
}

# Tells whether a form is the plain one: no overload, and without an argument that stands for another.
sub is_plain
{
	my ($form) = @_;

	return $form->{comment} !~ /^Overload:/ && !grep { $variant{ name_of($_) } } arguments_of($form);
}

# Returns the one signature of a function: its plain form, followed by the arguments that only other forms have.
# Those forms have another name for the queue, so the signature shows the queue as a value without a name.
sub signature
{
	my @forms = @_;
	my %seen = %variant;
	my @arguments = grep { !$seen{ name_of($_) }++ } map { arguments_of($_) } @forms;

	my $plain = () = arguments_of($forms[0]);

	s/\bqlog_(json|interval)\b/$1/, s/\bqlog_key\b/text/ foreach @arguments;
	$_ .= ' DEFAULT NULL' foreach grep { !/ DEFAULT / } @arguments[ $plain .. $#arguments ];
	s/ DEFAULT .*'qlog\.omitted'.*/ DEFAULT all/ foreach @arguments;
	$arguments[0] = "'queue'" if @arguments && $arguments[0] eq 'queue text';

	my $required = join ', ', grep { !/ DEFAULT / } @arguments;
	my $optional = join ', ', map { s/ DEFAULT NULL//r =~ s/ DEFAULT / = /r } grep { / DEFAULT / } @arguments;
	my $call = "$forms[0]{name}($required" . ($optional eq '' ? '' : $required eq '' ? "[$optional]" : " [, $optional]") . ')';

	$call = $forms[0]{kind} eq 'procedure' ? "CALL $call" : "$call RETURNS " . short_types($forms[0]{result});
	$call =~ s/^(?=.{101})(.{1,98}[^[],) /$1\n    /m foreach 1 .. 5;
	return "$call\n";
}

# The errors of a function stand only in its COMMENTs, which must explain all but the usual ones.
sub check_errors
{
	my ($name) = @_;

	foreach my $errors (map { comment_of($_) =~ /^Errors: (.*)\./m } @{ $forms{$name} })
	{
		while ($errors =~ /\b([0-9A-Z]{5})\b( \(.*?\))?/g)
		{
			push @faults, "the COMMENT of $name must explain $1" unless defined $2 || $usual{$1};
		}
	}
	return;
}

# Checks the order of a routine's section, and fills in its errors. The COMMENTs of qlog_jobs list none, so its pages have their own.
sub renew_entry
{
	my ($name, $text) = @_;
	my ($example, $rest) = $text =~ /\A```sql\n(.*?)^```\n(.*?)(?:^### |\z)/ms;
	my ($errors) = map { comment_of($_) =~ /^Errors: (.*)\./m } @{ $forms{$name} };
	my $usual_link = '[the usual ones](../reference.md#usual-errors)';

	check_errors($name);
	push @faults, "$name does not begin with an example of it" unless ($example // '') =~ /\b$name\(/;
	push @faults, "$name does not end with its errors and privileges" unless ($rest // '') =~ /^\*\*Errors:\*\*.*\n\n\*\*Privileges:\*\* .+\n+\z/m;
	return $text =~ s/^\*\*Errors:\*\*\K$/ only $usual_link./mr unless defined $errors;

	# A comma within parentheses belongs to an explanation. The line on privileges explains 42501.
	my @special = grep { !$usual{$_} && !/^42501/ } map { s/^and //r } split /, (?![^(]*\))/, $errors;
	my $list = @special ? mark_names(join ', ', @special) . ', and' : 'only';

	return $text =~ s/^\*\*Errors:\*\*\K.*/ $list $usual_link./mr;
}

# Returns what the catalog says about an object. The summary is that of its plain form.
sub synopsis
{
	my ($name) = @_;
	my @forms = @{ $forms{$name} };

	# A form that only converts its arguments is no alternative.
	@forms = sort { arguments_of($a) <=> arguments_of($b) } reverse grep { $_->{comment} !~ /^Overload: converts/ } @forms if $has_alternatives{$name};

	my $summary = mark_names(comment_of($forms[0]) =~ s/\nErrors: .*//sr =~ s/$usual_readers//r);

	return "*\u$forms[0]{kind}.* $summary\n\n" unless defined $forms[0]{result};
	return "```text\n" . ($has_alternatives{$name} ? join('', map { signature($_) } @forms) : signature(@forms)) . "```\n\n$summary\n\n";
}

# Checks the section of one object, and returns it with its generated parts renewed.
sub renew_section
{
	my ($name, $text) = @_;

	push @described, $name;

	my $forms = $forms{$name} or return $text;
	my $columns = $forms->[0]{columns} // {};
	my $written = $text =~ s/\A\n(?:<!--catalog-->.*?<!--end-->\n\n?)?//sr;
	my ($rows) = ($written =~ /^\| column \|.*\n.*\n((?:\|.*\n)+)/m, '');
	my $inherited = sub {
		my ($kind) = @_;
		return map { real_names($_, $kind) } $written =~ /\b$kind are as in \[?`(\w+)`/g;
	};
	my $types = sub {
		my @types = map { short_types($columns->{$_} // '') } names_in("$_[0]");
		return uniq(@types) == 1 ? $types[0] : join ', ', @types;
	};
	my $typed = $rows =~ s/^\|([^|]*)\|[^|]*/"|$1| " . $types->($1) . ' '/mger;

	$written = renew_entry($name, $written) if defined $forms->[0]{result};
	compare_names("$name: argument", [ listed_names($written) ], [ real_names($name, 'arguments') ],
		@common_arguments, $inherited->('arguments'));
	compare_names("$name: column", [ map { names_in($_) } $rows =~ /^\|([^|]*)/mg ], [ keys %$columns ], $inherited->('columns'));
	$written =~ s/\| type \| meaning \|\n.*\n\K\Q$rows\E/$typed/;
	return "\n<!--catalog-->\n\n" . synopsis($name) . "<!--end-->\n\n$written";
}

# Fills in each setting's row behind its name and its meaning.
sub renew_settings
{
	my ($text, $settings) = @_;
	my $row = qr/^\| `(qlog\.\w+)` \| [^|]+ \|\K.*$/m;

	compare_names('setting', [ $text =~ /$row/g ], [ keys %$settings ]);
	return $text =~ s/$row/join '', map { " $_ |" } @{ $settings->{$1} || [] }/ger;
}

my $catalog = decode_json(query(slurp("$FindBin::Bin/reference.sql")));
my $index = slurp("$from/reference.md");

@common_arguments = listed_names($index =~ /^## Common arguments\n(.*?)^## /ms);

# The longest plain form of each function comes first.
push @{ $forms{ $_->{name} } }, $_
  foreach sort { is_plain($b) <=> is_plain($a) || arguments_of($b) <=> arguments_of($a) } @{ $catalog->{objects} };
make_path("$to/reference");
foreach my $page (uniq $index =~ m{\((reference/[\w-]+\.md)\)}g)
{
	my $text = slurp("$from/$page");
	my $links = join ', ', map { "[`$_`]($page#$_)" } $text =~ /^## ([a-z]\w+)$/mg;

	$text =~ s/^## ([a-z]\w+)\n\K(.*?)(?=^## |\z)/renew_section($1, $2)/msge;
	$text = renew_settings($text, $catalog->{settings}) if $page eq 'reference/settings.md';
	write_page($page, $text);
	$index =~ s/^\| \[[^]]*\]\(\Q$page\E\) \|\K.*/ $links |/m;
}
$index =~ s/^## (qlog_\w+)\n\K(.*?)(?=^## |\z)/renew_section($1, $2)/msge;
write_page('reference.md', $index);
compare_names('object', \@described, [ keys %forms ]);
die map { "doc/reference: $_\n" } @faults if @faults;
