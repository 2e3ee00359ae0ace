# qlog.rmgr_id: living beside another library with a resource manager, and changing the id with WAL that is not yet replayed, with
# standbys, with an archive and with a logical slot.
use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

# The other library has the id 128, writes records that begin like our barriers, and logs each one that it replays.
my $tmp = PostgreSQL::Test::Utils::tempdir;
append_to_file("$tmp/other.c", <<'C');
#include "postgres.h"
#include "fmgr.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xloginsert.h"
PG_MODULE_MAGIC;
static void redo(XLogReaderState *record) { elog(LOG, "other replays %u bytes", XLogRecGetDataLen(record)); }
static void describe(StringInfo buf, XLogReaderState *record) {}
static const char *identify(uint8 info) { return "OTHER"; }
static RmgrData rmgr = {.rm_name = "other", .rm_redo = redo, .rm_desc = describe, .rm_identify = identify};
PGDLLEXPORT void _PG_init(void);
void _PG_init(void) { RegisterCustomRmgr(RM_EXPERIMENTAL_ID, &rmgr); }
PG_FUNCTION_INFO_V1(other_write);
Datum other_write(PG_FUNCTION_ARGS)
{
	static char body[28] = {1, 0, 0, 0, 7};
	XLogBeginInsert();
	XLogRegisterData(body, sizeof(body));
	XLogFlush(XLogInsert(RM_EXPERIMENTAL_ID, 0x20));
	PG_RETURN_VOID();
}
C
my $headers = $ENV{PG_INCLUDEDIR_SERVER};
$headers =~ s{^.*?(/usr/)}{$1} unless -d $headers;    # the private copy of PostgreSQL has none
system_or_bail('gcc', '-shared', '-fPIC', "-I$headers", '-o', "$tmp/other.so", "$tmp/other.c");
my $both = "shared_preload_libraries = 'qlog,$tmp/other'";

# Ten pushes with a row each and ten without. The former are only in the WAL for a minute.
sub work
{
	my ($node) = @_;

	$node->sql("select queue_push('q', '0');\n" x 10 . "insert into t select 1 from queue_push('q', '1');\n" x 10);
	return;
}

sub content { return $_[0]->sql(q{select (select count(*) from t), count(*) from queue_peek('q', batch => 1000)}) }
sub id_of { return $_[0]->sql(q{select rm_id from pg_get_wal_resource_managers() where rm_name = 'qlog'}) }
sub recorded { return join ' ', slurp_file($_[0]->qlog_dir . '/IDENTITY') =~ /rmgr_id = (\d+)/g }
sub replays { return scalar(() = slurp_file($_[0]->logfile) =~ /other replays/g) }

# Starts a server that is to end by itself, and returns what it has logged.
sub fails
{
	my ($node) = @_;
	my $mark = -s $node->logfile // 0;

	run_log([ 'pg_ctl', '-D', $node->data_dir, '-l', $node->logfile, '-w', 'start' ]);
	$node->wait_until(sub { !-e $node->data_dir . '/postmaster.pid' }, 'the server to end');
	return slurp_file($node->logfile, $mark);
}

my $primary = QlogNode->started('primary', init => { allows_streaming => 'logical', has_archiving => 1 },
	conf => [ "wal_keep_size = '128MB'" ]);
$primary->sql("create table t (n int); select queue_create('q')");
$primary->sql("select pg_create_logical_replication_slot('slot', 'test_decoding')");
is(id_of($primary) . ', ' . recorded($primary), '128, 128 0', 'the id is 128 by default, and is recorded');
$primary->backup('before');
$primary->append_conf('postgresql.conf', "qlog.log_flush_interval = '60s'");
$primary->reload;
work($primary);
$primary->kill9_everything;

foreach my $order ("$tmp/other,qlog", "qlog,$tmp/other")
{
	$primary->append_conf('postgresql.conf', "shared_preload_libraries = '$order'");
	like(fails($primary), qr/qlog cannot use the WAL resource manager id 128\n.*"other".*\n.*HINT:  Set "qlog.rmgr_id"/,
		'an id that is taken is refused with the remedy, whichever library comes first');
}

$primary->append_conf('postgresql.conf', 'qlog.rmgr_id = 200');
$primary->start;
is(content($primary), '10|20', 'with another id the server starts, and replays the records of the former');
is(replays($primary), 0, 'the library that has the former id gets none of them');
is(id_of($primary) . ', ' . recorded($primary), '200, 200 128', 'both ids are recorded');
work($primary);
$primary->sql("create function other_write() returns void language c as '$tmp/other'; select other_write()");
work($primary);
$primary->kill9_everything;
$primary->start;
is(content($primary) . ', ' . replays($primary), '30|60, 1', 'after a crash each library has its own records');

{
	my $standby = QlogNode->new('standby');

	$standby->init_from_backup($primary, 'before', has_streaming => 1);
	my $log = fails($standby);
	like($log, qr/WARNING:  qlog: the WAL has its records under the id 200, but "qlog.rmgr_id" is 128/, 'a standby with the former id warns');
	like($log, qr/FATAL:  the WAL has a record of another library under the id 128.*\n.*\n.*HINT:  Set "qlog.rmgr_id" to 200/,
		'and does not take the record of the other library for its own');
	$standby->append_conf('postgresql.conf', 'qlog.rmgr_id = 200');
	like(fails($standby), qr/resource manager with ID 128 not registered/, 'nor does it pass over that record while the library is missing');
	$standby->append_conf('postgresql.conf', $both);
	$standby->start;
	$primary->wait_for_catchup($standby, 'replay', $primary->lsn('flush'));
	$standby->promote;
	is(content($standby) . ', ' . replays($standby), '30|60, 1', 'with the remedy it has everything');
	$standby->stop;
}

$primary->append_conf('postgresql.conf', "shared_preload_libraries = 'qlog'");
$primary->restart;
is($primary->sql("select count(*) from pg_logical_slot_get_changes('slot', null, null) where data like 'table public.t:%'"),
	30, 'a logical slot passes the records of the former id');
my $last = $primary->sql('select pg_walfile_name(pg_switch_wal())');
$primary->poll_sql("select last_archived_wal >= '$last' from pg_stat_archiver");
$primary->stop;

{
	my $restored = QlogNode->new('restored');

	$restored->init_from_backup($primary, 'before', has_restoring => 1, standby => 0);
	$restored->append_conf('postgresql.conf', "$both\nqlog.rmgr_id = 255\narchive_mode = off");
	$restored->start;
	$restored->poll_sql('select not pg_is_in_recovery()');
	is(content($restored) . ', ' . replays($restored), '30|60, 1', 'a restore across the change has everything, even with a third id');
	$restored->stop;
}

done_testing();
