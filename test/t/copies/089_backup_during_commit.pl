# A base backup that begins while a transaction commits, after its entry was planned and before it is logged: the copy of the log lacks
# the entry, so the WAL must carry all of it, however large. The restored server has the row and the message.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogNode;
use QlogWire;
use Test::More;

# The names of log directories stand in here.
QlogNode::plain_layout();

# Autovacuum would add to the WAL that is measured at the end.
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => ['autovacuum = off']);

$node->sql(q{select queue_create('q'); create table t(n int)});
$node->sql('checkpoint');

my $data = $node->data_dir;
my $large = "'\"' || repeat('y', 20000) || '\"'";
my $push = "begin; insert into t values (1); select queue_push('q', $large); commit";
my $handle = $node->stop_at('before-reserve', $push);

# The tool copies qlog's directory while the commit stands before its reservation.
my $session = QlogWire->to($node);
$session->query(q{select pg_backup_start('between', true)});
my $path = $node->backup_dir . '/between';
mkdir $node->backup_dir;
mkdir $path, 0700 or die $!;
QlogCopy::live("$data/qlog", "$path/");
unlink glob "$path/qlog/pgsql_tmp*";

PostgreSQL::Test::Utils::append_to_file("$data/pgsql_tmp.qlog_go_on", '');
$handle->finish;
is($node->sql('select count(*) from t'), 1, 'the transaction has committed');

system_or_bail('sh', '-c',
	"cd $data && for f in *; do case \$f in qlog|postmaster.*|pg_wal) ;; *) cp -a \$f $path/ ;; esac; done; mkdir -p $path/pg_wal/archive_status; rm -f $path/pgsql_tmp*");
my $result = $session->query('select labelfile from pg_backup_stop(false)');
$session->close;
PostgreSQL::Test::Utils::append_to_file("$path/backup_label", $result->{rows}[0][0]);
$node->sql('select pg_switch_wal()');
system_or_bail('sh', '-c', "cp -a $data/pg_wal/0* $path/pg_wal/");

my $restored = QlogNode->new('restored');
$restored->init_from_backup($node, 'between');
chmod 0700, $restored->qlog_dir or die $!;
$restored->start;
is($restored->sql('select count(*) from t'), 1, 'the row is restored');
is($restored->sql(q{select length(payload::text) from queue_peek('q')}), 20002, 'and its message');

# Without a backup a large entry is referenced as before: the WAL does not hold it.
unlink "$data/pgsql_tmp.qlog_go_on";
my $before = $node->sql('select pg_current_wal_insert_lsn()');
$node->sql("begin; insert into t values (2); select queue_push('q', $large); commit");
cmp_ok($node->sql("select pg_current_wal_insert_lsn() - '$before'::pg_lsn"), '<', 15000, 'without a backup the WAL refers to it');

done_testing();
