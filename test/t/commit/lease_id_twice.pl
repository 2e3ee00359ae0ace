# A pop that draws the id of a lease which a transaction with a table has just acknowledged draws again. A replay still has that lease,
# and would refuse the second one.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPlatform;
use QlogWire;
use Test::More;

plan skip_all => 'the random bytes can be chosen only with OpenSSL'
  unless slurp_file("$ENV{PG_INCLUDEDIR_SERVER}/pg_config.h") =~ /^#define USE_OPENSSL 1/m;

my $same = "$PostgreSQL::Test::Utils::tmp_check/same";

# While the file exists, each session's store of random bytes begins with the same eight.
my $library = QlogPlatform::library('same_random', <<'C', qq{-DSAME="$same"});
#include <dlfcn.h>
#include <string.h>
#include <unistd.h>

int
RAND_bytes(unsigned char *to, int n)
{
	int			rc = ((int (*) (unsigned char *, int)) dlsym(RTLD_NEXT, "RAND_bytes")) (to, n);

	if (n >= 1024 && access(SAME, F_OK) == 0)
		memset(to, 0x55, 8);
	return rc;
}
C

my $node = do {
	local $ENV{LD_PRELOAD} = $library;
	QlogNode->started('main', conf => [ 'qlog.checkpoint_timeout = 1h', 'qlog.log_flush_interval = 60s' ]);
};
my ($first, $second) = map { QlogWire->to($node) } 1, 2;

$node->sql(q{create table done (n int); select queue_push('q', n::text) from generate_series(1, 3) n});
append_to_file($same, '');

my $lease = $first->value(q{select lease_id from queue_pop('q')});
is($lease, 0x5555_5555 << 25 | 0x5555_5555 >> 7, 'the first lease has the chosen id');
$first->value("with row as (insert into done values (1)) select queue_ack($lease)");

my $again = $second->value(q{select lease_id from queue_pop('q')});
unlink $same;
isnt($again, $lease, 'the second pop draws another id');
is($second->value("select queue_ack($again)"), 1, 'and has a message');

$node->kill9_everything;
$node->start;
is($node->sql('select payload from qlog_messages'), 3, 'the start after a crash replays both');
$node->stop;

done_testing();
