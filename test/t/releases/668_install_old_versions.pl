# CREATE EXTENSION ... VERSION installs each released version, although only the oldest and today's have a full script.
#
# PostgreSQL reaches the others through their chain of updates. The result must have the surface that the release
# itself has printed. It must be the same in another schema, and the checks of the updates must stay silent, because
# a new installation has nothing to warn of.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogRelease;
use Test::More;

my $folder = "$ENV{TEST_INPUTS}/test/releases";
my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'jit = off' ]);
my $defaults = q{
	alter default privileges revoke execute on functions from public;
	alter default privileges grant all on tables to app};

$node->sql('create role app; create schema "Odd name"');

# Settings and options belong to the library, which is today's. The surface of qlog_jobs 1.4 omits its event trigger.
sub objects_in
{
	my ($surface) = @_;

	return join "\n", grep { !/^(?:setting\t|option\t|object\tevent trigger qlog_jobs)/ } split /\n/, $surface;
}

# Returns the output and the warnings of some statements. surface.sql, or else the end of the session, rolls them back.
sub rehearse
{
	my ($statements) = @_;

	return ($node->psql('postgres', "begin; set local client_min_messages = warning;\n$statements"))[ 1, 2 ];
}

# The first release shares its version with the second, whose objects that version installs.
foreach my $release (grep { !-e "$folder/$_.sql" } QlogRelease::names())
{
	my $version = QlogRelease::version($release);
	my %surface_of = (qlog => "$folder/$release.surface", qlog_jobs => "$folder/qlog_jobs/$release.surface");

	foreach my $extension (grep { -e $surface_of{$_} } sort keys %surface_of)
	{
		subtest "$extension $version" => sub {
			my $install = qq{create extension $extension version '$version' schema "Odd name" cascade};
			my $print_surface = slurp_file("$folder/surface.sql") =~ s/^BEGIN;$//mr;
			my ($surface, $said) = rehearse("$install;\n\\set extension $extension\n$print_surface");

			is($said, '', 'is installed without a warning');
			is(objects_in($surface), objects_in(slurp_file($surface_of{$extension})), 'has the surface of the release');

			(my $installed, $said) = rehearse(qq{$defaults; $install;
				select extversion, extnamespace::regnamespace from pg_extension where extname = '$extension'});
			is($installed, qq{$version|"Odd name"}, 'is installed under other default privileges');
			is($said, '', 'without a warning either');
		};
	}
}

# Version 1.0 has no qlog_messages, so any role that may create in its schema could provide one.
my (undef, $refusal) = rehearse(q{create extension qlog version '1.0'; create extension qlog_jobs version '1.6'});
like($refusal, qr/qlog_jobs needs qlog 1\.2 or later\nHINT: +Run ALTER EXTENSION qlog UPDATE/,
	'qlog_jobs refuses a qlog that lacks the objects which it names');
$node->stop;

done_testing();
