# Installed = upgraded: an old version that is updated has the objects of a new installation, and keeps its messages.
#
# A rehearsal cuts the script of 1.0 into an old version and its upgrade script. It shows that the comparison finds the usual
# mistakes of upgrade scripts. 206_update_extension.pl applies that comparison to the releases.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $node = QlogNode->started('main', conf => [ 'fsync = off', 'jit = off' ]);
my $scripts = $node->sql(q{select setting from pg_config where name = 'SHAREDIR'}) . '/extension';
my $current = $node->sql(q{select extversion from pg_extension where extname = 'qlog'});
my $script = slurp_file("$inputs/sql/qlog--1.0.sql");

sub portrait { return split /\n/, $node->sql(slurp_file("$inputs/test/lib/portrait.sql")) }

my @installed = portrait();

# Installs an old script, uses it with today's library, and updates it. Returns the facts that differ from a new installation.
sub differences_after_update
{
	my ($version, $text) = @_;
	my %count;

	append_to_file("$scripts/qlog--$version.sql", $text) unless -e "$scripts/qlog--$version.sql";
	my $kept = $node->sql(qq{set client_min_messages = warning; drop extension qlog cascade; create extension qlog version '$version';
		select from queue_push('kept', '[1]'); create view of_a_user as select payload from queue_peek('kept');
		alter extension qlog update; table of_a_user});
	like($kept, qr/^\[1\]$/m, "$version: the update keeps messages and the views of users");
	$count{$_}++ foreach @installed;
	$count{$_}-- foreach portrait();
	return join "\n", map { ($count{$_} > 0 ? 'lacks ' : 'has ') . $_ } grep { $count{$_} } sort keys %count;
}

my $changelog = slurp_file("$inputs/doc/changelog.md");
like(($changelog =~ /^## (.*)/m)[0], qr/^\Q$current\E\.\d+ \((unreleased|\d{4}-\d\d-\d\d)\)$/, 'the changelog begins with this version');

# The old version of the rehearsal ends before the first view that follows queue_peek.
my ($old, $step) = $script =~ /\A(.*^CREATE FUNCTION queue_peek\(.*?)(^CREATE VIEW .*)/ms or die 'cannot cut the script';
foreach my $case (
	[ 'correct', $step, qr/\A\z/ ],
	[ 'without_comment', $step =~ s/^COMMENT ON .*?';$//msr, qr/^lacks .*: comment/m ],
	[ 'without_revoke', $step =~ s/^REVOKE [^;]*;//mgr, qr/^has function .*: privilege =X/m ],
	[ 'without_grant', $step =~ s/^GRANT SELECT [^;]*;//mgr, qr/^lacks view .*: privilege/m ],
	[ 'other_default', $step =~ s/DEFAULT false/DEFAULT true/r, qr/^has function .*: definition/m ],
	[ 'other_view', $step =~ s/;/ LIMIT 1;/r, qr/^has view .*: definition/m ],
	[ 'leftover', "$step CREATE TYPE leftover AS (n int);", qr/^has type leftover: column/m ])
{
	my ($name, $upgrade, $expected) = @$case;

	append_to_file("$scripts/qlog--rehearsal_$name--1.0.sql", $upgrade);
	like(differences_after_update("rehearsal_$name", $old), $expected, "the comparison judges the upgrade script \"$name\" rightly");
}
unlink glob "$scripts/qlog--rehearsal_*";
$node->stop;

done_testing();
