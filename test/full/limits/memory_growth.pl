# The state memory grows with waiting work up to its ceiling, on a primary, at a start, on standbys and in a restore.
# Neither a purge nor a search for ready messages pays for the sleeping jobs, and a full queue can be cleaned up.

use strict;
use warnings;

use QlogLine;
use Test::More;

my $x = QlogLine::primary('x', 'fsync = off', 'log_statement = none', 'qlog.dedup_memory = 8MB');

sub restart_with
{
	my ($node, @conf) = @_;

	$node->append_conf('postgresql.conf', join "\n", @conf);
	$node->restart;
	return;
}

sub error_of
{
	my ($node, $sql) = @_;

	return ($node->psql('postgres', $sql))[2];
}

sub growth { return $x->sql(q{select detail from qlog_check_setup() where name = 'memory_growth'}) }

# Lets the jobs with these numbers sleep, each under a key of its own.
sub put_to_sleep
{
	my ($from, $to) = @_;

	$x->sql(qq{do \$\$ declare l bigint; begin for i in $from .. $to by 500 loop
		perform queue_push('q', '1', n) from generate_series(i, i + 499) n; commit;
		while (select ready + blocked from qlog_stat_queues where queue = 'q') > 0 loop
			select min(lease_id) into l from queue_pop('q', 500, wait => '100 ms');
			perform queue_release(l, delay => '30 days') where l is not null; commit;
		end loop; end loop; end \$\$});
	return;
}

my $delayed = q{select delayed from qlog_stat_queues where queue = 'q'};
my $findings = q{select string_agg(finding, ' ' order by finding) from qlog_health where finding ~ 'memory'};

# ---- the ceiling ----

restart_with($x, 'shared_memory_type = sysv');
like(growth(), qr/stays at 256 MB, because shared_memory_type/, 'System V memory is not reserved ahead');
restart_with($x, 'shared_memory_type = mmap');
$x->stop;
PostgreSQL::Test::Utils::system_or_bail('sh', '-c', 'ulimit -v 1500000 && exec "$@"', 'sh', 'pg_ctl', '-D', $x->data_dir, '-l', $x->logfile, 'start');
like(growth(), qr/stays at 256 MB, because the server's address space/, 'a server starts under ulimit -v');
restart_with($x, 'qlog.state_memory = 256MB');
like(growth(), qr/stays at 256 MB, because qlog.state_memory is set/, 'a size that is set stays, even if it is the default');
restart_with($x, 'qlog.state_memory = 4MB', 'qlog.max_state_memory = 1MB');
like(growth(), qr/stays at 4 MB/, 'the ceiling is never below it');
restart_with($x, 'qlog.max_state_memory = 24MB');
like(growth(), qr/from 4 MB up to 24 MB/, 'both settings give growth');

# ---- growth ----

my $y = QlogLine::standby('y', $x);
my $small = QlogLine::standby('small', $x, 'qlog.max_state_memory = 5MB');

$x->sql(q{do $$ begin for i in 1 .. 12000 by 500 loop perform queue_push('idle', '1', n) from generate_series(i, i + 499) n; commit; end loop; end $$});
cmp_ok($x->sql(q{select objects from qlog_stat_memory where kind = 'sleeping_partition'}), '>', 0, 'idle partitions sleep within the first budget');
is($x->sql($findings), '', 'and cause no finding');
$x->sql(q{select queue_drop('idle')});

put_to_sleep(1, 15_000);
is($x->sql($delayed), 15_000, 'sleeping jobs take twice the first budget');
is($x->sql($findings), 'copies_need_memory', 'growth causes no warning');
is($x->sql(q{select capacity from qlog_limits where resource = 'state_memory'}), 22.5 * 1024 * 1024, 'the limit is the ceiling without its reserve');
QlogLine::same($y, $x, 'a standby grows');

$small->poll_sql(q{select error ~ 'max_state_memory lets it grow to 5120 kB, and these queues last ran with 24576 kB' from qlog_stat_follower});
my ($size) = $x->sql(q{select hint from qlog_health where finding = 'copies_need_memory'}) =~ /at least (\d+MB)/;
restart_with($small, "qlog.max_state_memory = $size");
QlogLine::same($small, $x, 'a standby that was too small, with the size that qlog_health names');
$small->stop;

# The backup is from before the growth, so the restore finds all sleeping jobs in the archive.
my $segment = $x->sql('select pg_walfile_name(pg_switch_wal())');
$x->poll_sql("select last_archived_wal >= '$segment' from pg_stat_archiver");
my $restored = QlogNode->new('restored');
$restored->init_from_backup($x, 'for_y', has_restoring => 1, standby => 0);
chmod 0700, $restored->qlog_dir or die $!;
$restored->append_conf('postgresql.conf', "archive_mode = off\nqlog.max_state_memory = 5MB");
$restored->start;
$restored->poll_sql(q{select not pg_is_in_recovery() and state = 'out of service' from qlog_stat_server});
like(error_of($restored, $delayed), qr/last ran with 24576 kB.*Set "qlog.max_state_memory" back/s, 'a restore with a low ceiling names one that is enough');
is($restored->sql(q{select count(*) from qlog_health where hint ~ 'retried'}), 0, 'qlog_health does not advise to wait');
restart_with($restored, "qlog.max_state_memory = $size");
is($restored->sql($delayed), 15_000, 'the restore grows once it may');
$restored->stop;

# ---- costs ----

$x->sql(q{select queue_push('q', '2', 'new'), queue_push('q', '2', '7000'); update qlog_messages set visible_at = now() where partition = '300'});
$x->lock_holds;
is($x->sql(q{select string_agg(partition, ' ' order by partition) from qlog_messages where queue = 'q' and state = 'ready'}),
	'300 7000 new', 'a woken, a blocked and a fresh message are ready');
my ($search) = grep { $_->{caller} eq 'qlog_notes_find_partition' } $x->lock_holds;
cmp_ok($search->{holds}, '<', 100, 'the search passes over the sleepers');

is($x->sql(q{select queue_purge('q')}), 3, 'a purge takes these');
my ($longest) = grep { $_->{caller} =~ /purge|commit|append|entry/ } $x->lock_holds;
cmp_ok($longest->{steps}, '<', 50_000, "in short holds, the longest in $longest->{caller}");
is($x->sql(q{select count(*) from qlog_messages where queue = 'q' and state = 'delayed'}), 14_999, 'and keeps the sleepers');
QlogLine::same($y, $x, 'the purge');

$x->sql('select qlog_checkpoint()');
$x->kill9_everything;
$x->append_conf('postgresql.conf', 'qlog.max_state_memory = 5MB');
$x->start;
like(error_of($x, $delayed), qr/last ran with 24576 kB.*Set "qlog.max_state_memory" to at least \d+MB/s, 'a start with a low ceiling names one that is enough');
restart_with($x, 'qlog.max_state_memory = 24MB');
is($x->sql($delayed), 14_999, 'nothing is lost');

$y->promote;
$y->sql(q{update qlog_messages set visible_at = now() where partition = '9000'});
is($y->sql(q{select partition from queue_pop('q', 10)}), 9000, 'a job that the purge has kept wakes on the promoted standby');
$y->stop;

# ---- at the ceiling ----

my $remind = q{select count(*) from queue_push_batch('q', array_fill('1'::text, array[70000]), delay => '30 days')};
is($x->sql($remind), 70_000, 'one transaction may need more than the budget has');
like($x->sql($findings), qr/limit_memory/, 'qlog_health warns before the ceiling');
like(error_of($x, $remind), qr/HINT:  Raise "qlog.max_state_memory"/, 'a refusal names the setting');
$x->stop;

# Every second message waits for a retry, until the queue delivers no more. A second queue takes what is left.
my $full = QlogNode->started('full', conf => [ 'qlog.state_memory = 4MB', 'fsync = off', 'log_statement = none' ]);
$full->sql(q{select count(queue_push('q', to_json(n % 2))) from generate_series(1, 36000) n;
	do $$ declare l bigint; bad uuid[]; begin loop
		select min(lease_id), array_agg(message_id) filter (where payload::text = '1') into l, bad from queue_pop('q', 500);
		exit when l is null;
		perform queue_nack(l, bad, '1 day') where bad is not null; perform queue_ack(l); commit; end loop; end $$});
is($full->sqlstate(q{do $$ begin loop perform queue_push('o', '1', delay => '1 day') from generate_series(1, 100); commit; end loop; end $$}),
	'53200', 'the memory is full');

my $retries = q{queue = 'q' and state = 'retrying'};
my $part = "$retries and message_id = any (array(select message_id from qlog_messages where $retries limit 1000))";
like(error_of($full, "delete from qlog_messages where $retries"), qr/HINT:  Change delivered messages in parts.*LIMIT 1000/, 'a large delete is told how to go on');
is($full->sqlstate("update qlog_messages set visible_at = now() + '2 days' where $part"), undef, 'a part is rescheduled');
$full->sql("do \$\$ begin loop delete from qlog_messages where $part; exit when not found; commit; end loop; end \$\$");
is($full->sql($delayed), 0, 'all retries are deleted in parts');
is($full->sql(q{select count(*) from queue_pop('q', 100)}), 100, 'and the queue delivers again');

done_testing();
