# After a pg_upgrade with qlog.upgrade_queues off, the queues are refused, with both remedies, and so is an outdated directory. Then the standby that rsync has made is brought along.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogCopy;
use QlogNode;
use QlogStored;
use Test::More;

my $old = QlogNode->started('old', extension => 0, init => { allows_streaming => 1 }, conf => ['fsync = off']);
$old->sql('create role alice; create role "Bob B"; create database app');
define_queues($old, 'app');
my $place = qr/database "app" of the PostgreSQL \d+ cluster on port ${\ $old->port }, with system identifier ${\ $old->sql('select system_identifier from pg_control_system()') }/;
$old->safe_psql('app', q{select queue_create('local', '{"replication": "none"}'), queue_push('local', '1'), queue_push('local', '2')});
my $expected = definitions_of($old, 'app');

# Two copies that lack a pop, which changes no table and uses no transaction id.
my %outdated = map { $_ => $old->basedir . "/$_" } qw(crashed stopped);
$old->stop('immediate');
system_or_bail('cp', '-a', $old->qlog_dir, $outdated{crashed});
$old->start;
$old->safe_psql('app', 'select qlog_checkpoint()');
$old->stop;
system_or_bail('cp', '-a', $old->qlog_dir, $outdated{stopped});
$old->start;
$old->safe_psql('app', q{select queue_pop('local', auto_ack => true)});
$old->stop;
my $payloads = q{select string_agg(payload::text, '') from queue_peek('mail')};

my $new = QlogNode->new('new');
$new->init(allows_streaming => 1);
$new->append_conf('postgresql.conf', "wal_keep_size = 64MB\nqlog.upgrade_queues = off");
command_ok([ 'pg_upgrade', $_, '-b', $old->config_data('--bindir'), '-d', $old->data_dir, '-D', $new->data_dir,
	'-s', $new->host, '-p', $old->port, '-P', $new->port ], "pg_upgrade $_") foreach '--check', '--no-sync';

# Copies the new cluster, which has not been started yet, as rsync would.
sub copy_of_new
{
	my ($name) = @_;
	my $copy = QlogNode->new($name);

	system_or_bail('cp', '-a', $new->data_dir, $copy->data_dir);
	$copy->append_conf('postgresql.conf', 'port = ' . $copy->port);
	return $copy;
}

sub replace_directory
{
	my ($node, $from) = @_;

	rmtree($node->qlog_dir);
	return system_or_bail('cp', '-a', ref $from ? $from->qlog_dir : $from, $node->qlog_dir);
}

my $plain = copy_of_new('plain');
$plain->start;
my $refusal = qr/ERROR:  the queues of this database were left behind.*$place.*HINT:.*qlog_adopt.*qlog_finish_move/s;
like(complaints($plain, 'app', $_), $refusal, "refused: $_")
  foreach q{select queue_push('mail', '1')}, q{select queue_pop('topic')}, q{select queue_push('new', '1')}, q{select queue_create('mail')}, 'truncate qlog_dumped_queues';
like(complaints($plain, 'app', "select count(*) from $_"), $refusal, "$_ does not look empty")
  foreach qw(qlog_queues qlog_stat_queues qlog_stat_consumer_groups qlog_messages qlog_dead_letters);
my $health = q{select state, value from qlog_stat_server, qlog_metrics where metric = 'qlog_server_up'};
my $warning = qr/WARNING:  qlog: any queues from before pg_upgrade were left behind/;
is($plain->safe_psql('app', $health), 'left behind|0', 'the state and the metrics show it');
like(slurp_file($plain->logfile), qr/$warning.*HINT:.*qlog_adopt.*qlog_finish_move/s, 'and so does the log of the start');
like(moved_check($plain, 'app'), qr/^error\|4 queues .*$place.*qlog_adopt/, 'the check has the place and the remedy');
is($plain->safe_psql('app', 'begin; drop owned by alice; drop extension qlog; rollback; select 1'), 1, 'the extension could be dropped');
is($plain->sql("create extension qlog; $health"), 'ready|1', 'a database that had no queues is served');
$plain->stop;

# Starts the server, and returns whether it warns of the upgrade.
sub warns_at_start
{
	my ($node) = @_;
	my $mark = -s $node->logfile // 0;

	$node->start;
	$node->poll_query_until('app', q{select state <> 'starting' from qlog_stat_server}) or die 'no start';
	return slurp_file($node->logfile, $mark) =~ $warning ? 'warns' : 'silent';
}

{
	my $given_up = copy_of_new('given_up');

	is(warns_at_start($given_up), 'warns', 'a start warns before anybody uses a queue');
	$given_up->backup('stranded');
	my $follower = QlogNode->new('follower');
	$follower->init_from_backup($given_up, 'stranded', has_streaming => 1);
	warns_at_start($follower);
	is($follower->safe_psql('app', $health), 'left behind|0', 'a standby shows the same state');
	like(complaints($follower, 'app', 'table qlog_stat_queues'), $refusal, 'and does not look empty either');
	$follower->stop;
	$given_up->stop;
	is(warns_at_start($given_up), 'warns', 'the next start warns again');
	is($given_up->safe_psql('app', "select qlog_finish_move(); $health"), "4\nready|1", 'once the messages are given up, the database is served');
	$given_up->stop;
	is(warns_at_start($given_up), 'silent', 'and the warning ends');
	$given_up->stop;
}

foreach my $case ([ 'stopped', 'has run again since' ], [ 'crashed', 'after a crash' ])
{
	my ($when, $reason) = @$case;

	replace_directory($plain, $outdated{$when});
	foreach my $start (1, 2)
	{
		$plain->start;
		like(complaints($plain, 'app', 'select qlog_adopt(dry_run => false)'), qr/ERROR:  the directory is older than the cluster's last stop.*$reason/s,
			"an earlier copy, of the $when server, is refused at start $start");
		$plain->stop;
	}
}

{
	my $unknown = copy_of_new('unknown');

	replace_directory($unknown, $old);
	unlink $unknown->qlog_dir . '/STOPPED' or die $!;
	$unknown->start;
	like(complaints($unknown, 'app', 'select qlog_adopt(dry_run => false)'), qr/^[^\n]*WARNING:  cannot tell whether[^\n]*\nDETAIL[^\n]*$/,
		'a directory without a record of its stop, as from 1.1, is adopted with a warning');
	$unknown->stop;
}

replace_directory($plain, $old);
$plain->start;
is(complaints($plain, 'app', 'select qlog_adopt(dry_run => false)'), '', 'the directory of the last stop is taken without a complaint');
is($plain->safe_psql('app', "select payload from queue_peek('local'); $health"), "2\nready|1", 'and has the last pop');
is(definitions_of($plain, 'app'), $expected, 'the directory is adopted after these uses');
is($plain->safe_psql('app', "select from queue_push('mail', '6'); $payloads") =~ s/\s//gr, '123456', 'with its messages');
like(moved_check($plain, 'app'), qr/^ok/, 'and the check is content');
is($plain->safe_psql('app', q{select home ~ system_identifier::text from qlog_dumped_queues, pg_control_system() where queue = 'mail'}), 't',
	'a dump would name the new cluster');

# The directory is adopted once more, and is now older than the database.
$plain->safe_psql('app', q{select queue_create('newer')});
$plain->stop;
is(warns_at_start($plain), 'silent', 'after the adoption a start does not warn');
$plain->stop;
replace_directory($plain, $old);
$plain->start;
like(complaints($plain, 'app', 'select qlog_adopt(dry_run => false)'), qr/ERROR:  the directory is older.*already adopted/s, 'a second adoption is refused');
$plain->sql('alter system set qlog.allow_gap = on; select pg_reload_conf()');
$plain->poll_sql(q{select current_setting('qlog.allow_gap')::bool});
like(complaints($plain, 'app', 'select qlog_adopt(dry_run => false); alter system reset qlog.allow_gap'), qr/WARNING:  the directory is older/, 'unless the later work is given up');
like(complaints($plain, 'app', q{select queue_pop('newer'); select queue_drop('newer')}), qr/^[^\n]*WARNING:  queue "newer" is missing from qlog's directory[^\n]*\nDETAIL[^\n]*$/,
	'a queue that the directory lacks comes back with a warning');

# The other remedy.
$plain->stop;
rmtree([ $plain->qlog_dir, $plain->data_dir . '/qlog.witness' ]);
$plain->start;
$plain->poll_query_until('app', q{select status = 'ok' from qlog_check_setup() where name = 'service'}) or die 'no start';
like(moved_check($plain, 'app'), qr/^error/, 'a lost directory is noticed in the same way');
is($plain->safe_psql('app', 'select qlog_finish_move()'), 4, 'its messages are given up');
is(definitions_of($plain, 'app'), $expected, 'the queues have their definitions');
is(complaints($plain, 'app', q{select queue_push('mail', '1')}) . moved_check($plain, 'app') =~ s/\|.*//r, 'ok', 'and serve without a warning');
$plain->stop;

# A standby by rsync.
replace_directory($new, $old);
my $standby = copy_of_new('standby');
$standby->enable_streaming($new);
$new->start;
$standby->start;
$new->safe_psql('app', q{select qlog_adopt(dry_run => false); select queue_push('mail', '6')});
$new->wait_for_catchup($standby);
like(complaints($standby, 'app', $payloads), qr/HINT:.*rsync.*copy of the primary's/, 'a standby by rsync is refused, and the hint has the procedure');
like(complaints($standby, 'app', 'select qlog_adopt()'), qr/HINT:  Call it on the primary/, 'it cannot adopt');
$new->stop;
$standby->stop;

my $early = QlogNode->new('early');
system_or_bail('cp', '-a', $standby->data_dir, $early->data_dir);
$early->append_conf('postgresql.conf', 'port = ' . $early->port);
$early->start;
$early->promote;
like(complaints($early, 'app', 'select qlog_adopt(dry_run => false)'), qr/does not come from a cleanly stopped primary/, 'if promoted too early, it does not adopt its outdated directory');
$early->stop;

replace_directory($standby, $new);
$new->start;
$standby->start;
$new->safe_psql('app', q{select queue_push('mail', '7')});
$new->wait_for_catchup($standby);
is(QlogCopy::on_standby($standby, $payloads, 'app'), '1234567', 'after the procedure it follows');
$new->kill9_everything;
$standby->promote;
$standby->safe_psql('app', q{select queue_push('mail', '8')});
is($standby->safe_psql('app', $payloads), '12345678', 'and takes over with all messages');
is(definitions_of($standby, 'app'), $expected, 'and definitions');
unlike(slurp_file($standby->logfile), $warning, 'and does not warn of the upgrade');
$standby->stop;
done_testing();
