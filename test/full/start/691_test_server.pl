# The servers of "make test-assertions" are what it promises. Otherwise all other tests would pass without these checks.

use strict;
use warnings;

use QlogNode;
use Test::More;

plan skip_all => 'only for make test-assertions' unless $ENV{QLOG_ASSERTIONS};

my $node = QlogNode->started('main');

is($node->sql('show debug_assertions'), 'on', 'the server has assertions');
is($node->sql('show data_checksums'), 'on', 'a new cluster has data checksums');
is($node->sql(q{select count(*) from pg_available_extensions where name in ('plproxy', 'plperl', 'btree_gist')}),
	3, 'no test is skipped for lack of an extension');
is($SIG{CHLD}, 'DEFAULT', 'the end of a child interrupts no system call of a test');
$node->stop;
done_testing();
