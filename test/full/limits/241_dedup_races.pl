# Sessions push the same dedup ids at once, while the ids move from memory to files and the files are merged.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $ids = 18000;
my $node = QlogNode->started('main', conf => [ "qlog.dedup_memory = '1MB'", "qlog.checkpoint_timeout = '50ms'" ]);

$node->sql(qq{select queue_create('q'); create table t (n int);
	create procedure race(size int, joint bool, delay interval) language plpgsql as \$\$ begin
		for low in 1 .. $ids by size loop
			perform queue_push('q', g::text, dedup_id => g::text, delay => delay) from generate_series(low, low + size - 1) g;
			if joint then insert into t values (low); end if;
			commit;
		end loop;
	end \$\$});

# The last session has too many ids to claim them one by one.
my $errors = '';
my @sessions = map { IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres'), '-c', "call race($_)" ], '<', \undef, '2>', \$errors) }
  '100, false, null', '150, true, null', "200, false, '20 ms'", '3000, true, null', "$ids, false, null";
$_->finish foreach @sessions;
is($errors, '', 'no push fails');
$node->poll_sql('select delayed from qlog_stat_queues', 0);
is($node->sql('select ready, deduplicated from qlog_stat_queues'), "$ids|" . 4 * $ids, 'each id has one message');
is($node->sql("select count(distinct dedup_id) from queue_peek('q', batch => $ids)"), $ids, '... of its own');
is($node->sql("select objects from qlog_stat_memory where kind = 'dedup_claim'"), 0, 'no claim is left');

# While no file can be made, only the pushes that need room fail, and no id is lost.
$node->fault('create=ENOSPC');
is($node->sqlstate("select count(queue_push('q', '0', dedup_id => 'full' || g)) from generate_series(1, 3000) g"), '53100', 'a full disk');
$node->fault('');
$node->poll_sql('select not pushes_refused from qlog_stat_log');
$node->sql("select count(queue_push('q', '0', dedup_id => 'full' || g)) from generate_series(1, 3000) g; select count(queue_push('q', '0', dedup_id => g::text)) from generate_series(1, $ids, 7) g");
is($node->sql('select ready from qlog_stat_queues'), $ids + 3000, 'afterwards the answers are exact');
$node->stop;
done_testing();
