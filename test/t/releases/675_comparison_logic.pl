# The logic of the comparison with the last release, and the form of its list. The comparison itself is a part of test/release.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use Test::More;

my (undef, $output) = run_command([ 'python3', '-B', "$ENV{TEST_INPUTS}/test/releases/comparison/test_comparison.py" ]);
my %verdict_of = $output =~ /^(test_\w+) .* \.\.\. ?(.*)$/mg;

is($verdict_of{$_}, 'ok', $_) foreach sort keys %verdict_of;
like($output, qr/^Ran [1-9]\d* tests .*\n\nOK\z/m, 'all tests have run and passed');

done_testing();
