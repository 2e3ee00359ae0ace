# QlogSize: how much a test does. A release run (QLOG_RELEASE_RUN=1) has the larger sizes, the repeats and the further configurations.
#
#   my $rounds = $ENV{QLOG_ROUNDS} // sized(6, 12);

package QlogSize;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(is_release_run sized);

sub is_release_run { return !!$ENV{QLOG_RELEASE_RUN}; }

# sized(USUAL, FULL)
sub sized
{
	my ($usual, $full) = @_;

	return is_release_run() ? $full : $usual;
}

1;
