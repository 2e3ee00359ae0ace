# The sweeper tells dropped roles from existing ones in a cluster with thousands of roles.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => [ "qlog.sweep_naptime = '1s'", 'fsync = off' ]);
my $owners = q{select string_agg(owner::text, ' ' order by queue) from qlog_queues};

# The owners are met in the reverse order of their OIDs.
$node->sql(q{do $$ begin for i in 1 .. 2500 loop execute 'create role r' || i; end loop; end $$;
	select queue_create('q' || i), queue_owner('q' || i, ('r' || 2500 - 500 * i)::regrole) from generate_series(0, 4) i});
is($node->sql($owners), 'r2500 r2000 r1500 r1000 r500', 'each queue has an owner of its own');

# Without the library, nothing protects an owner.
$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->restart;
$node->sql('drop role r2000, r1000, r500');
$node->append_conf('postgresql.conf', "shared_preload_libraries = 'qlog'");
$node->restart;
$node->poll_sql('select count(*) = 0 from qlog_queues where not exists (select from pg_roles where oid = owner)');
is($node->sql($owners), 'r2500 postgres r1500 postgres postgres', 'only the queues of dropped roles change their owner');
$node->stop;

done_testing();
