# QlogSize: how much a test does. A full run (QLOG_FULL=1) has the larger sizes, the repeats and the further configurations.
#
#   my $rounds = $ENV{QLOG_ROUNDS} // sized(6, 12);

package QlogSize;

use strict;
use warnings;

use Exporter 'import';

our @EXPORT = qw(is_full_run sized);

sub is_full_run { return !!$ENV{QLOG_FULL}; }

# sized(USUAL, FULL)
sub sized
{
	my ($usual, $full) = @_;

	return is_full_run() ? $full : $usual;
}

1;
