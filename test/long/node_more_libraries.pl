# What the manual says to pass to push() for pg-promise, slonik and MikroORM.
# Needs from npm: pg@8 pg-promise@12.7.1 slonik@49.10.9 @mikro-orm/postgresql@7.2.16

use strict;
use warnings;

use QlogPackages;
use QlogPage;
use Test::More;

my $wrapper = example_block('slonik_wrapper.mts');

local $ENV{QLOG_SLONIK_WRAPPER} = $wrapper->{code} =~ s/^import .*//mgr;
direct_suite_ok(node_test([], 'large/more_libraries.test.js'));

done_testing();
