# pg_upgrade and qlog_adopt keep all messages, by copying and with --link (doc/operations/upgrade.md).
#
# QLOG_UPGRADE_PG_CONFIG names the pg_config of a newer PostgreSQL in which qlog is installed. Without it, the new cluster has
# the same version.

use strict;
use warnings;

use File::Basename qw(dirname);
use PostgreSQL::Test::Utils;
use QlogMove;
use QlogNode;
use Test::More;

my @newer = map { (install_path => dirname((run_command([ $_, '--bindir' ]))[0])) } $ENV{QLOG_UPGRADE_PG_CONFIG} // ();

foreach my $mode ('copy', 'link')
{
	my $old = QlogNode->started("old_$mode", init => { allows_streaming => 1, extra => ['--data-checksums'] });
	next_timeline($old);
	my $lease = fill_shop($old);
	my $contents = shop_contents($old);
	my $check = $old->sql('select * from qlog_upgrade_check()');
	is($check, 'shop|orders|alice|1001|1|1|', "$mode: the check finds no problem");
	$old->stop;

	my $new = QlogNode->new("new_$mode", @newer);
	$new->init(allows_streaming => 1, extra => ['--data-checksums']);
	note 'from ', $old->pg_version, ' to ', $new->pg_version;
	my @upgrade = ($new->config_data('--bindir') . '/pg_upgrade', '--no-sync', '-b', $old->config_data('--bindir'),
		'-d', $old->data_dir, '-D', $new->data_dir, '-s', $new->host, '-p', $old->port, '-P', $new->port);
	command_ok([ @upgrade, '--check' ], "$mode: pg_upgrade --check");
	command_ok([ @upgrade, $mode eq 'link' ? '--link' : () ], "$mode: pg_upgrade");
	diag substr(slurp_file($_), -2000) foreach glob $new->data_dir . '/pg_upgrade_output.d/*/log/pg_upgrade_dump_*.log';
	system_or_bail($mode eq 'link' ? 'mv' : qw(cp -a), $old->qlog_dir, $new->data_dir);
	$new->start;
	is($new->sqlstate('select * from qlog_queues'), '55000', "$mode: nothing is served before the adoption");
	is($new->sql('select * from qlog_adopt()'), $check, "$mode: the dry run agrees with the check");
	is($new->sql('select * from qlog_adopt(dry_run => false)'), $check, "$mode: so does the adoption");
	is(shop_contents($new), $contents, "$mode: all messages and definitions are there");
	check_shop_works($new, $lease);
	command_like([ $new->installed_command('pg_dump'), $new->connstr('shop') ], qr/^orders\t.*audit/m, "$mode: pg_dump still carries definitions");

	$new->backup('adopted');
	my $standby = QlogNode->new("standby_$mode", @newer);
	$standby->init_from_backup($new, 'adopted', has_streaming => 1);
	$standby->start;
	$new->safe_psql('shop', q{select queue_push('orders', '"replicated"')});
	$new->wait_for_catchup($standby);
	command_like([ $standby->installed_command('pg_dump'), $standby->connstr('shop') ], qr/^orders\t/m, "$mode: so does a dump of a new standby");
	$standby->promote;
	is(shop_contents($standby), shop_contents($new), "$mode: the standby takes over with all messages");
	$standby->stop;
	$new->stop;
	next if $mode eq 'link';
	$old->start;
	is(shop_contents($old), $contents, "$mode: the old cluster is unharmed");
	$old->stop;
}
done_testing();
