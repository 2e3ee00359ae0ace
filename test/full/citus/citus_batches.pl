# Large batches and the Producers' messages of both packages arrive unchanged in a queue on the coordinator of a real Citus.
# Needs: python3-psycopg
# Needs from npm: pg@8

use strict;
use warnings;

use QlogBatches;
use QlogCitus;
use QlogProducers;
use Test::More;

my ($coordinator) = QlogCitus->grown_database;

batches_ok($coordinator, 'shop', 'qlog');
producers_ok($coordinator, 'shop', 'qlog');

done_testing();
