# The quick tests of the Node.js package: all unit tests, and producers and transactions on a server.
# Needs from npm: pg@8

use strict;
use warnings;

use File::Basename qw(basename);
use QlogPackages;
use Test::More;

QlogPackages::suite_ok('unit', node_test([], map { 'unit/' . basename($_) } glob "$ENV{TEST_INPUTS}/doc/clients/node/test/unit/*.test.js"));
direct_suite_ok(node_test([], qw(producer.test.js transaction.test.js)));

done_testing();
