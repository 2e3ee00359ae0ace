# Replays the restore job of Crunchy's operator: pgBackRest restores, and the WAL is replayed under a configuration file
# that preloads nothing. That fails, unless the restore has the options of doc/examples/crunchy_restore.yaml.
#
# Needs: pgbackrest

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

QlogNode::plain_layout();

my $dir = PostgreSQL::Test::Utils::tempdir_short();
my @pgbackrest = ('pgbackrest', "--config=$dir/conf", '--stanza=main');
my @options = example_block('crunchy_restore.yaml')->{code} =~ /- (--recovery-option=\S+)/g;
my $node = QlogNode->started('main', init => { allows_streaming => 1 },
	conf => [ 'qlog.shards = 4', 'archive_mode = on', "archive_command = '@pgbackrest archive-push %p'" ]);
my ($pgdata, $host, $port) = ($node->data_dir, $node->host, $node->port);

# Like the operator, give the job the limits that recovery compares with the primary's.
my $limits = $node->sql(q{
	select name || ' = ' || setting from pg_settings
	where name ~ '^max_(connections|locks_per_transaction|prepared_transactions|wal_senders|worker_processes)$'});

append_to_file("$dir/conf", <<"END");
[global]
repo1-path=$dir/repo
repo1-retention-full=1
repo1-bundle=y
compress-type=lz4
start-fast=y
log-path=$dir
lock-path=$dir
spool-path=$dir

[main]
pg1-path=$pgdata
pg1-socket-path=$host
pg1-port=$port
END
append_to_file("$dir/job.conf", <<"END");
data_directory = '$pgdata'
hba_file = '$pgdata/pg_hba.conf'
listen_addresses = ''
unix_socket_directories = '$host'
port = $port
$limits
END

# Restores with these options, and lets the job's server run until it is promoted or dead. Returns its log.
sub restore_job
{
	my (@more) = @_;
	my $log = "$dir/job.log";

	unlink $log;
	system_or_bail(@pgbackrest, '--delta', @more, 'restore');
	system_log('pg_ctl', '-D', $pgdata, '-l', $log, '-o', "-c config_file=$dir/job.conf", 'start');
	$node->wait_until(sub { !-e "$pgdata/postmaster.pid" || slurp_file($log) =~ /ready to accept connections/ }, 'the job to end');
	system_or_bail('pg_ctl', '-D', $pgdata, 'stop') if -e "$pgdata/postmaster.pid";
	return slurp_file($log);
}

my $push = q{insert into twin select queue_push('q', to_json(n)) from generate_series(1, 300) n};
system_or_bail(@pgbackrest, 'stanza-create');
$node->sql("create table twin (message_id uuid); $push");
system_or_bail(@pgbackrest, '--type=full', 'backup');
$node->sql("$push; delete from twin where message_id in (select message_id from queue_pop('q', 50, auto_ack => true))");
$node->stop;

like(restore_job(), qr/FATAL: +resource manager with ID 128 not registered/, 'without options, recovery fails');
like(restore_job(@options, '--recovery-option=qlog.shards=4'), qr/archive recovery complete/, "with the page's options, recovery ends");

$node->start;
is($node->sql('select count(*), count(t), count(queue) from twin t full join qlog_messages m using (message_id)'),
	'550|550|550', 'the restored queue has the messages of its twin table');
is($node->sql('show qlog.max_handler_workers'), 0, 'the options outlast the job');
$node->sql("alter system reset $_") foreach map { /=([\w.]+)=/ } @options;
$node->restart;
cmp_ok($node->sql('show qlog.max_handler_workers'), '>', 0, "after the reset, the cluster's own settings hold");
$node->stop;

done_testing();
