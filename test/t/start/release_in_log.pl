# The server's log names the release with its patch number, and qlog_version() stays the version of the extension.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my ($release) = slurp_file("$ENV{TEST_INPUTS}/doc/changelog.md") =~ /^## (\S+)/m;
my $node = QlogNode->started('main');

$node->sql(q{select queue_create('q')});
is(join(' ', slurp_file($node->logfile) =~ /LOG: +qlog: starting release (\S+)$/mg), $release, 'the log names the newest release of the changelog');
is($node->sql('select qlog_version()'), $release =~ s/\.\d+$//r, 'qlog_version() has no patch number');
$node->stop;

done_testing();
