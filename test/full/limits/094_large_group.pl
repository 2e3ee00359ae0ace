# One leader commits more followers than it settles in one hold, so followers wake each other.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $clients = 70;
my $node = QlogNode->started('main', conf => [ 'max_connections = 80', "qlog.checkpoint_timeout = '1h'" ]);
my $script = $node->basedir . '/push.sql';

$node->sql(q{select queue_create('q'); select queue_push('q', '-1')});
append_to_file($script, "select queue_push('q', (:client_id)::text)\n");

# No worker may flush the leader's entry for it.
$node->poll_sql(q{select from qlog_checkpoint(); select objects = 0 from qlog_stat_memory where kind = 'unsettled'});
my $leader = $node->stop_at('before-flush', q{select queue_push('q', '-2')});
my $load = IPC::Run::start([ 'pgbench', '-n', '-c', $clients, '-t', 1, '-f', $script, $node->connstr('postgres') ],
	'<', \undef, '>', \my $out, '2>', \my $err, IPC::Run::timeout(2 * $PostgreSQL::Test::Utils::timeout_default));

$node->poll_sql(q{select count(*) from pg_stat_activity where wait_event = 'QlogSync' and backend_type = 'client backend'}, $clients);
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
ok($leader->finish && $load->finish, 'the leader and all its followers return');
is($node->sql(q{select count(*), count(distinct payload::text) from queue_pop('q', 100)}), '72|72', 'each message is visible once');
$node->stop;

done_testing();
