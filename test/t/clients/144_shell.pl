# The shell programs of doc/howto/other-clients.md.

use strict;
use warnings;

use QlogClient;
use QlogPage;
use Test::More;

my $node = client_server();
my ($producer) = page_blocks('doc/howto/other-clients.md', 'bash');

producer_ok($producer, [ 'bash', '-e', save_block($producer, 'push.sh') ]);
worker_ok([ 'bash', "$ENV{TEST_INPUTS}/doc/clients/shell/worker.sh" ], stops_silently => 1);
$node->stop;

done_testing();
