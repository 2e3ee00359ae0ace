# Processes that sleep for their turn in the WAL hand their records over, so they hold nobody up even if they never run again.
# A joint record stays with its owner. A standby and a start after a crash get all of them, in the order of their seqs.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['qlog.max_handler_workers = 0']);

$node->sql(q{create table t (n int); select queue_create('q'), queue_create('other')});
$node->backup('backup');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'backup', has_streaming => 1);
$standby->start;

# A process that is its own guard would wait for the sleepers.
$node->append_conf('postgresql.conf', "qlog.log_flush_interval = '60s'");
$node->restart;
$node->await_guard('other');

sub payloads { return $_[0]->sql(q{select string_agg(left(payload::text, 1), ' ' order by position) from queue_peek('q')}) }

# Each session takes its ticket and stops, in this order. The last but one is too large to be handed over.
my @work = (
	q{select queue_push('q', '1')},
	q{select queue_push('q', '2')},
	q{select queue_push('q', '3')},
	q{insert into t values (4); select queue_push('q', '4')},
	q{select queue_push('q', '5')},
	q{select queue_push('q', '6' || string_agg(abs(hashint4(i))::text, '')) from generate_series(1, 1000) i},
	q{select queue_push('q', '7')});
my @sessions = map { $node->stop_at('before-wal-insert', "set application_name = 'w$_'; $work[$_]") } 0 .. $#work;
my @pids = split ' ', $node->sql(q{select pid from pg_stat_activity where application_name ~ '^w\d$' order by application_name});
my @small = @pids[ 1, 2, 4, 6 ];

# All but the first go to sleep. Those with small records then get no CPU any more.
kill 'STOP', $pids[0];
append_to_file($node->data_dir . '/pgsql_tmp.qlog_go_on', '');
$node->poll_sql(q{select count(*) = 6 from pg_stat_activity where application_name ~ '^w\d$' and wait_event_type = 'Extension'});
kill 'STOP', @small;
kill 'CONT', $pids[0];
$sessions[$_]->finish foreach 0, 3, 5;
is($node->sql(q{select payload from queue_pop('other', auto_ack => true)}), '0', 'a pop gets past four sleepers');
is(payloads($node), '1', 'whose messages are not visible before their owners have settled them');

kill 'CONT', @small;
is(join('', map { $_->finish ? 'y' : 'n' } @sessions), 'y' x 7, 'all sessions commit');
is(payloads($node), '1 2 3 4 5 6 7', 'each message is there once');
$standby->poll_sql(q{select count(*) = 7 from queue_peek('q')});
is(payloads($standby), '1 2 3 4 5 6 7', 'on the standby too');

$node->kill9_everything;
$node->start;
is(payloads($node), '1 2 3 4 5 6 7', 'and after a crash');

done_testing();
