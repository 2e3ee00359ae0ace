# The Go programs of doc/howto/other-clients.md.
# Needs: golang-go golang-github-lib-pq-dev

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogClient;
use QlogPage;
use Test::More;

my $node = client_server();
my ($producer) = page_blocks('doc/howto/other-clients.md', 'go');
my $worker = $node->basedir . '/worker';

@ENV{qw(GO111MODULE GOPATH)} = qw(off /usr/share/gocode);
producer_ok($producer, [ 'go', 'run', save_block($producer, 'push.go') ]);
system_or_bail('go', 'build', '-o', $worker, "$ENV{TEST_INPUTS}/doc/clients/go/worker.go");
worker_ok([$worker]);

my $variant = save_variant('go/worker.go', qr/^func handle\(.*\n/m, qq{if strings.Contains(string(m.payload), "99") { tx.Exec("SELECT 1/0"); return nil }
	if strings.Contains(string(m.payload), "96") { if _, err := tx.Exec("SELECT pg_export_snapshot()"); err != nil { return err } }
	if strings.Contains(string(m.payload), "97") { tx.Exec("INSERT INTO payment VALUES (97, 1); SET TRANSACTION READ ONLY"); return nil }
	if strings.Contains(string(m.payload), "98") { tx.Exec("INSERT INTO payment VALUES (98, 1); ROLLBACK AND CHAIN"); return nil }\n});
system_or_bail('go', 'build', '-o', $worker, $variant);
template_ok([$worker], exports_snapshot => 1);
$node->stop;

done_testing();
