# After a plain pg_upgrade the queues are refused, with both remedies. Then the standby that rsync has made is brought along.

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
my $expected = definitions_of($old, 'app');
my $place = qr/database "app" of the PostgreSQL \d+ cluster on port ${\ $old->port }, with system identifier ${\ $old->sql('select system_identifier from pg_control_system()') }/;
$old->stop;
my $payloads = q{select string_agg(payload::text, '') from queue_peek('mail')};

my $new = QlogNode->new('new');
$new->init(allows_streaming => 1);
$new->append_conf('postgresql.conf', 'wal_keep_size = 64MB');
command_ok([ 'pg_upgrade', '--no-sync', '-b', $old->config_data('--bindir'), '-d', $old->data_dir, '-D', $new->data_dir,
	'-s', $new->host, '-p', $old->port, '-P', $new->port ], 'pg_upgrade');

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
	return system_or_bail('cp', '-a', $from->qlog_dir, $node->qlog_dir);
}

my $plain = copy_of_new('plain');
$plain->start;
my $refusal = qr/ERROR:  the queues of this database were left behind.*$place.*HINT:.*qlog_adopt.*qlog_finish_move/s;
like(complaints($plain, 'app', $_), $refusal, "refused: $_")
  foreach q{select queue_push('mail', '1')}, q{select queue_pop('topic')}, q{select queue_push('new', '1')}, q{select queue_create('mail')}, 'truncate qlog_dumped_queues';
like(complaints($plain, 'app', 'select * from qlog_stat_queues'), qr/WARNING:  the queues of this database were left behind/, 'a listing warns');
like(moved_check($plain, 'app'), qr/^error\|3 queues .*$place.*qlog_adopt/, 'the check has the place and the remedy');
$plain->stop;
my $unused = $plain->basedir . '/unused';
rename $plain->qlog_dir, $unused or die $!;
replace_directory($plain, $old);
$plain->start;
$plain->safe_psql('app', 'select qlog_adopt(dry_run => false)');
is(definitions_of($plain, 'app'), $expected, 'the directory is adopted after these uses');
is($plain->safe_psql('app', "select from queue_push('mail', '6'); $payloads") =~ s/\s//gr, '123456', 'with its messages');
like(moved_check($plain, 'app'), qr/^ok/, 'and the check is content');
is($plain->safe_psql('app', q{select home ~ system_identifier::text from qlog_dumped_queues, pg_control_system() where queue = 'mail'}), 't',
	'a dump would name the new cluster');

# The directory is adopted once more, and is now older than the database.
$plain->safe_psql('app', q{select queue_create('newer')});
$plain->stop;
replace_directory($plain, $old);
$plain->start;
$plain->safe_psql('app', 'select qlog_adopt(dry_run => false)');
like(complaints($plain, 'app', q{select queue_pop('newer'); select queue_drop('newer')}), qr/^[^\n]*WARNING:  queue "newer" is missing from qlog's directory[^\n]*\nDETAIL[^\n]*$/,
	'a queue that the directory lacks comes back with a warning');

# The other remedy.
$plain->stop;
rmtree([ $plain->qlog_dir, $plain->data_dir . '/qlog.witness' ]);
$plain->start;
$plain->poll_query_until('app', q{select status = 'ok' from qlog_check_setup() where name = 'service'}) or die 'no start';
like(moved_check($plain, 'app'), qr/^error/, 'a lost directory is noticed in the same way');
is($plain->safe_psql('app', 'select qlog_finish_move()'), 3, 'its messages are given up');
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
$standby->stop;
done_testing();
