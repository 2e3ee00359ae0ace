# The shell programs of doc/howto/other-clients.md.

use strict;
use warnings;

use QlogClient;
use QlogPage;
use Test::More;

my $node = client_server();
my ($producer) = page_blocks('doc/howto/other-clients.md', 'bash');

producer_ok($producer, [ 'bash', '-e', save_block($producer, 'push.sh') ]);
worker_ok([ 'bash', "$ENV{TEST_INPUTS}/doc/clients/shell/worker.sh" ]);

# The payment 99 fails in a background job, with an error text that is not UTF-8, and the handler's last command succeeds.
my $variant = save_variant('shell/worker.sh', qr/^handle\(\) \{\n/m, q{[[ $payload != *99* ]] || { printf 'caught \364\220\200\200\377' >&2; false; } &
case $payload in
  *97*) with_ack <<<'INSERT INTO payment VALUES (97, 1); SET TRANSACTION READ ONLY;'; return ;;
  *98*) with_ack <<<'INSERT INTO payment VALUES (98, 1); ROLLBACK AND CHAIN;'; return ;;
esac
});
local $ENV{LC_ALL} = 'C';
template_ok([ 'bash', $variant ]);
$node->stop;

done_testing();
