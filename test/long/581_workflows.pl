# actionlint accepts the workflows for GitHub Actions, and the job of the manual. Nothing here runs them.
#
# Needs: shellcheck
# Needs from conda-forge: actionlint
# Needs root

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogPage;
use Test::More;

plan skip_all => 'needs micromamba' unless $ENV{TEST_CONDA};

sub complaints_about
{
	my ($workflow) = @_;
	my $said;

	return IPC::Run::run([ "$ENV{TEST_CONDA}/bin/actionlint", '-' ], '<', \$workflow, '&>', \$said) ? '' : $said || 'it failed';
}

my $job = example_block('github_actions.yaml')->{code};
is(complaints_about($job), '', "the manual's job");
like(complaints_about($job =~ s/services:/service:/r), qr/unexpected key "service"/, '... and not with a wrong key');

# The source archive has no workflows.
is(complaints_about(slurp_file($_)), '', s{.*/}{}r) foreach glob "$ENV{TEST_SOURCE}/.github/workflows/*.yml";

done_testing();
