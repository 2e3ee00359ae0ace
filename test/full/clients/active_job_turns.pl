# How long jobs of Active Job wait beside suspects, by the clock of a model.
# Needs: ruby ruby-pg ruby-activerecord ruby-activejob

use strict;
use warnings;

use IPC::Run ();
use Test::More;

my $inputs = $ENV{TEST_INPUTS};
my @command = ($ENV{QLOG_RUBY} // 'ruby', "-I$inputs/doc/clients/ruby", "$inputs/test/clients/active_job/turns.rb", '--no-plugins');

ok(IPC::Run::run(\@command, '<', \undef, '>&', \my $output), 'the tests of the turns end without an error');
like($output, qr/^[1-9]\d* runs, .* 0 failures, 0 errors, 0 skips/m, 'all tests of the turns have run and passed');

done_testing();
