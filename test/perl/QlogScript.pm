# QlogScript: runs plain SQL as "psql -XAtq -v ON_ERROR_STOP=1 -f -" would, for a quarter of the CPU time.
#
# Each script still gets a session of its own, so no test sees the settings, locks or caches of an earlier call.

package QlogScript;

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogWire;

# psql is faster than Perl for a long script.
my $MOST_STATEMENTS = 50;

# The variables that libpq sends as settings.
my %SETTING_OF = (PGAPPNAME => 'application_name', PGCLIENTENCODING => 'client_encoding', PGDATESTYLE => 'datestyle', PGTZ => 'timezone');

# A piece of SQL in which no semicolon ends a statement.
my $OPAQUE = qr{
	  [Ee]'(?:[^'\\]++|\\.|'')*+'
	| [A-Za-z_][\w\$]*+
	| '[^']*+'
	| "[^"]*+"
	| (?<tag>\$(?:[A-Za-z_]\w*)?\$) .*? \k<tag>
	| --[^\n]*+
	| ::
	| [\s\d]++
}xs;

# Returns the statements of a script, or nothing if it needs psql.
sub statements
{
	my ($sql) = @_;
	my ($depth, $start, @statements) = (0, 0);

	# COPY and notifications have messages of their own, and the body of BEGIN ATOMIC has bare semicolons.
	return if utf8::is_utf8($sql) || $sql =~ /\b(?:copy|listen|atomic)\b|\0/i;
	pos($sql) = 0;
	while (pos($sql) < length $sql)
	{
		next if $sql =~ /\G$OPAQUE/gc;

		# These are a command of psql, one of its variables, a comment that may nest, and a quote without an end.
		return if $sql =~ m{\G(?:\\|:['"\{A-Z]|/\*|['"])};
		$sql =~ /\G(.)/gcs;
		$depth += $1 eq '(' ? 1 : $1 eq ')' ? -1 : 0;
		next if $1 ne ';' || $depth > 0;
		push @statements, substr($sql, $start, pos($sql) - $start);
		return if @statements > $MOST_STATEMENTS;
		$start = pos $sql;
	}
	return grep { length } map { s/\A(?:\s++|--[^\n]*+)*+//r } @statements, substr($sql, $start);
}

# run(NODE, DATABASE, SQL): returns psql's exit code, its output, and the result that has failed, if any.
# Returns nothing, and has run nothing, if the script or the login needs psql.
sub run
{
	my ($node, $database, $sql) = @_;
	my @statements = statements($sql) or return;
	my %settings = map { $SETTING_OF{$_} => $ENV{$_} } grep { defined $ENV{$_} } keys %SETTING_OF;
	my ($out, $failed) = ('');
	local ($@, $SIG{__DIE__});    ## no critic (RequireInitializationForLocalVars)
	my $session = eval { QlogWire->to($node, dbname => $database, options => $ENV{PGOPTIONS}, settings => \%settings) } or return;

	# A statement may take as long as its test.
	local $PostgreSQL::Test::Utils::timeout_default = 86_400;
	foreach my $statement (@statements)
	{
		my $result = $session->query($statement);

		print "# notice: $_\n" foreach @{ $result->{notices} };
		$failed = $result, last if $result->{error};
		$out .= join('|', map { $_ // '' } @$_) . "\n" foreach grep { @$_ } @{ $result->{rows} };
	}
	$session->close_and_wait(2);
	chomp $out;
	return (!$failed ? 0 : $failed->{closed} ? 2 : 3, $out, $failed);
}

1;
