#!/usr/bin/perl
# The SQL of qlog_jobs runs as a superuser in other roles' sessions, so it resolves no name through their search path.
#
# PL/pgSQL resolves the types of DECLARE once in a session. A direct call or the validator can make it do so with
# any path, whatever the routine's SET clause says. Any routine may come to be called by a privileged one, so the
# rule holds for all. A DO block is compiled anew each time, with the path of the script.

use strict;
use warnings;

use FindBin;
use lib $FindBin::Bin;
use Lint;

# The grammar itself turns these words into types of pg_catalog.
my $keyword = qr/(?:bigint|boolean|int|interval|smallint)\b/i;
my $qualified = qr/(?:pg_catalog|_qlog_jobs)\./;

# Returns the routines of a script, as pairs of the statement without its body, and the body.
sub routines_in
{
	my ($script) = @_;
	my @routines;

	$script =~ s/--[^\n]*|'[^']*'//g;
	while ($script =~ /\bCREATE (?:OR REPLACE )?(?:FUNCTION|PROCEDURE) ([^;\$]*)(?:(\$\w*\$)(.*?)\2)?([^;]*);/gs)
	{
		push @routines, [ $1 . $4, $3 // '' ];
	}
	return @routines;
}

sub name_of { return $_[0][0] =~ s/\(.*//sr }

# Returns each declaration whose type or collation would be looked up in the search path.
sub unqualified_in
{
	my ($script) = @_;
	my @found;

	foreach my $routine (routines_in($script))
	{
		my @declarations = map { split /;/ } $routine->[1] =~ /\bDECLARE\b(.*?)\bBEGIN\b/gis;

		foreach my $declaration (map { s/:=.*//sr =~ s/^\s+|\s+$//gr } @declarations)
		{
			my $has_safe_type = $declaration =~ /^\w+\s+(?:CONSTANT\s+)?(?:$keyword|$qualified)/i;
			my $has_safe_collation = $declaration !~ /\bCOLLATE\s++(?!$qualified)/i;

			next if $declaration eq '' || ($has_safe_type && $has_safe_collation);
			push @found, name_of($routine) . ": $declaration";
		}
	}
	return @found;
}

my $jobs = join '', map { text_of($_) } grep { m{^src/jobs/.*\.sql$} } @tracked;
my @definers = grep { $_->[0] =~ /SECURITY DEFINER/ } routines_in($jobs);

rule('each variable in qlog_jobs has a qualified type', unqualified_in($jobs));

my $sample = 'CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS $$ DECLARE a int; b pg_catalog.text; c uuid := 1;
	BEGIN DECLARE d steps[]; e pg_catalog.text COLLATE "C"; f int4; BEGIN END; END $$;';
my $found = join ' ', map { /: (\w)/ } unqualified_in($sample);
die "qualified types are not told from unqualified ones: $found\n" if $found ne 'c d e f';

rule('each SECURITY DEFINER routine sets the search path of qlog_jobs',
	@definers ? () : 'none was found',
	map { name_of($_) } grep { $_->[0] !~ /SET search_path = _qlog_jobs, pg_temp\b/ } @definers);

my @others = grep { m{^(?:sql/qlog(?!_jobs).*--|src/pgmq/).*\.sql$} } @tracked;
rule('no other extension has such a routine',
	map { name_of($_) } grep { $_->[0] =~ /SECURITY DEFINER/ } map { routines_in(text_of($_)) } @others);

done_linting();
