#!/usr/bin/perl
# reference.pl FROM TO [PAGE...]: reads the reference in the directory FROM, and writes it up to date into TO.
# It needs a cluster with qlog and qlog_jobs, which it finds by the PG* variables. "make reference" and a test run it.
# If pages are named, as in "push views", it renews and checks only those. The page "index" is reference.md.
#
# The pages are written by hand, with a section "## name" or "### name" for each function, view and type. This program fills in
# the summaries from the COMMENTs, the signatures, the facts of settings, and the index.
# It fails if an object, argument, column or setting is not described, or no longer exists.
#
# An argument is described by its function's summary, by an item "- `name`: ..." in its section, or by such an item under
# "## Common arguments" on its page or in reference.md. A column is described by a row of a table "| column | meaning |".
# The words "arguments are as in `other`" and "columns are as in `other`" cover the rest.

use strict;
use warnings;

use File::Path qw(make_path);
use FindBin;
use IPC::Run ();
use JSON::PP;
use List::Util qw(uniq);

my ($from, $to, @chosen) = @ARGV;
my (%forms, @described, @faults);

# An object's section: the level of its heading, its name, and its text up to the next heading that is not below it.
my $section = qr/^(\#{2,3}) ([a-z]\w+)\n(.*?)(?=^\#\# |^\1 |\z)/ms;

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
	s/ DEFAULT .*'(?:qlog\.omitted'|\{ffffffff).*/ DEFAULT all/ foreach @arguments;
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
	my ($level, $name, $text, @common_arguments) = @_;

	push @described, $name;

	my $forms = $forms{$name} or return "$level $name\n$text";
	my $synopsis = synopsis($name);
	my $written = $text =~ s/\A\n(?:<!--catalog-->.*?<!--end-->\n\n?)?//sr;
	my $rows = join '', $written =~ /^\| columns? \|.*\n.*\n((?:\|.*\n)+)/mg;
	my $inherited = sub {
		my ($kind) = @_;
		return map { real_names($_, $kind) } $written =~ /\b$kind are as in \[?`(\w+)`/g;
	};

	check_errors($name);
	compare_names("$name: argument", [ listed_names($written) ], [ real_names($name, 'arguments') ],
		@common_arguments, names_in($synopsis), $inherited->('arguments'));
	compare_names("$name: column", [ map { names_in($_) } $rows =~ /^\|([^|]*)/mg ], [ real_names($name, 'columns') ], $inherited->('columns'));
	return "$level $name\n\n<!--catalog-->\n\n$synopsis<!--end-->\n\n$written";
}

# Returns the arguments that a page describes once for many functions.
sub common_arguments
{
	my ($text) = @_;

	return map { listed_names($_) } $text =~ /^## Common arguments\n(.*?)(?=^#+ |\z)/ms;
}

# Checks a page, and returns it with all its sections renewed.
sub renew_page
{
	my ($text, @of_all_pages) = @_;
	my @common = common_arguments($text);
	my @real = map { real_names($_, 'arguments') } keys %forms;

	compare_names('common argument', \@common, \@real, @real);
	return $text =~ s/$section/renew_section("$1", "$2", "$3", @common, @of_all_pages)/ger =~ s/\n+\z/\n/r;
}

# Fills in each setting's row behind its name and its meaning.
sub renew_settings
{
	my ($text, $settings) = @_;
	my $row = qr/^\| `(qlog\.\w+)` \| [^|]+ \|\K.*$/m;

	compare_names('setting', [ $text =~ /$row/g ], [ keys %$settings ]);
	return $text =~ s/$row/join '', map { " $_ |" } @{ $settings->{$1} || [] }/ger;
}

sub is_chosen
{
	my ($name) = @_;

	return !@chosen || grep { $_ eq $name } @chosen;
}

my $catalog = decode_json(query(slurp("$FindBin::Bin/reference.sql")));
my $index = slurp("$from/reference.md");
my @pages = map { m{([\w-]+)\.md\z} } glob "'$from'/reference/*.md";

compare_names('page', \@chosen, [ 'index', @pages ], 'index', @pages);

# The longest plain form of each function comes first.
push @{ $forms{ $_->{name} } }, $_
  foreach sort { is_plain($b) <=> is_plain($a) || arguments_of($b) <=> arguments_of($a) } @{ $catalog->{objects} };
make_path("$to/reference");
foreach my $name (@pages)
{
	my $page = "reference/$name.md";
	my $text = slurp("$from/$page");
	my $links = join ', ', map { "[`$_`]($page#$_)" } $text =~ /^#{2,3} ([a-z]\w+)$/mg;
	my $is_listed = $links eq '' || $index =~ s/^\| \[[^]]*\]\(\Q$page\E\) \|\K.*/ $links |/m;

	push @faults, "the index has no row for $page" if !$is_listed && is_chosen('index');
	next unless is_chosen($name);
	$text = renew_page($text, common_arguments($index));
	$text = renew_settings($text, $catalog->{settings}) if $name eq 'settings';
	write_page($page, $text);
}
write_page('reference.md', renew_page($index)) if is_chosen('index');
compare_names('object', \@described, [ keys %forms ], @chosen ? keys %forms : ());
die map { "doc/reference: $_\n" } @faults if @faults;
