# The steps of doc/operations/upgrade.md keep messages in every state, pgmq's queues, outcomes and flows,
# in each mode of pg_upgrade, and also if the directory is copied by hand. The commands are taken from that page.
#
# QLOG_UPGRADE_PG_CONFIG names the pg_config of a newer PostgreSQL in which qlog and pgmq are installed; `test/versions upgrade` provides one.
# Without it, the new cluster has the same version.

use strict;
use warnings;

use File::Basename qw(dirname);
use PostgreSQL::Test::Utils;
use QlogEveryState;
use QlogMove;
use QlogNode;
use Test::More;

my @newer = map { (install_path => dirname((run_command([ $_, '--bindir' ]))[0])) } $ENV{QLOG_UPGRADE_PG_CONFIG} // ();
my ($steps) = slurp_file("$ENV{TEST_INPUTS}/doc/operations/upgrade.md") =~ /^## Upgrade PostgreSQL$(.*?)^#/ms;
my ($by_hand) = slurp_file("$ENV{TEST_INPUTS}/doc/operations/upgrade.md") =~ /^### Copy the directory yourself$(.*?)^#/ms;
my ($check, $adopt) = map { "SET search_path = public, qlog; $_" } "$steps $by_hand" =~ /`(SELECT .*?)`/g;
my ($copy) = $by_hand =~ /`(cp .*?)`/;
my ($commands) = $steps =~ /```\n(.*?)```/s;

sub upgrade_ok
{
	my ($mode, $old, $new) = @_;
	my @bindirs = map { scalar $_->config_data('--bindir') } $old, $new;
	my $script = $commands =~ s{-b \S+}{-b $bindirs[0]}r =~ s{^ */usr/lib/postgresql/\d+/bin}{$bindirs[1]}mgr;
	local @ENV{qw(OLD NEW)} = ($old->data_dir, $new->data_dir);

	$script =~ s/pg_upgrade .*\K/\n$copy/ if $mode =~ /by_hand/;
	$script =~ s/cp -a/mv/ if $mode eq 'link_by_hand';
	$script =~ s/pg_upgrade/pg_upgrade --$_ --jobs 2/ foreach $mode =~ /^(link|swap)/;

	# The page's sync would wait for every file system of the machine.
	$script =~ s/\bsync$/sync --file-system \$NEW/m;
	ok(run_log([ 'sh', '-exc', $script ], '>>', $new->logfile, '2>&1'), "$mode: the commands of the manual succeed")
	  or BAIL_OUT(join "\n", map { substr slurp_file($_), -2000 } glob($new->data_dir . '/pg_upgrade_output.d/*/log/pg_upgrade_dump_*.log'), $new->logfile);
	$old->_update_pid(0);
	return $new->_update_pid(1);
}

sub contents { return shop_contents($_[0]) . "\n" . work_contents($_[0]) }

# The queue "soon" changes by itself.
sub listed { return join "\n", sort grep { !/^work\|soon\|/ } split /\n/, $_[0]->safe_psql('work', $_[1]) }

my $has_swap = @newer && (run_command([ "$newer[1]/bin/pg_upgrade", '--help' ]))[0] =~ /--swap/;
foreach my $mode (qw(copy link copy_by_hand link_by_hand), $has_swap ? 'swap' : ())
{
	my $old = QlogNode->started("old_$mode", init => { allows_streaming => 1, extra => ['--data-checksums'] });
	my $new = QlogNode->new("new_$mode", @newer);
	$new->init(allows_streaming => 1, extra => ['--data-checksums']);
	diag "$mode: from ", $old->pg_version, ' to ', $new->pg_version;

	next_timeline($old);
	my $lease = fill_shop($old);
	fill_work($old, $mode =~ /link/ ? '1.0' : '1.3');
	my $contents = contents($old);
	my $queues = listed($old, $check);
	like($queues, qr/^shop\|orders\|alice\|1001\|1\|1\|$/m, "$mode: the check counts the messages");
	unlike($queues, qr/[^|\n]$/m, "$mode: and finds no problem");

	upgrade_ok($mode, $old, $new);
	if ($mode =~ /by_hand/)
	{
		is($new->sqlstate('select * from qlog_queues'), '55000', "$mode: nothing is served before the adoption");
		like(($new->psql('work', "\\set VERBOSITY sqlstate\n$_"))[2], qr/55000/, "$mode: nor is $_")
		  foreach q{select pgmq.send('items', '0')}, q{select pgmq.read('items', 0, 1)}, q{select job_status('members', message_id) from jobs where n = 4};

		# A runner that is started too early does this. It must not take the members of the open flow for lost.
		$new->psql('work', 'call job_upkeep()');
	}
	else
	{
		is(contents($new), $contents, "$mode: everything is served without a further step");
	}
	is(listed($new, 'select * from qlog_adopt()'), $queues, "$mode: the dry run agrees with the check");
	is(listed($new, $adopt), $queues, "$mode: so does the adoption");
	is(contents($new), $contents, "$mode: all messages, definitions, archives, outcomes and flows are there");
	command_like([ $new->installed_command('pg_dump'), $new->connstr('shop') ], qr/^orders\t.*audit/m, "$mode: pg_dump still carries definitions");
	command_like([ $new->installed_command('pg_dump'), $new->connstr('work') ], qr/^COPY pgmq\.a_items .*\n1\t/m, "$mode: and pgmq's archives");

	$new->backup('adopted');
	my $standby = QlogNode->new("standby_$mode", @newer);
	$standby->init_from_backup($new, 'adopted', has_streaming => 1);
	$standby->start;
	if ($mode =~ /copy/)
	{
		$old->start;
		is(contents($old), $contents, "$mode: the old cluster is unharmed");
		$old->stop;
	}
	command_ok(['./delete_old_cluster.sh'], "$mode: the old cluster is deleted");

	finish_work_ok($new);
	check_shop_works($new, $lease);
	$new->safe_psql('shop', q{select queue_push('orders', '"replicated"')});
	$new->wait_for_catchup($standby);
	command_like([ $standby->installed_command('pg_dump'), $standby->connstr('shop') ], qr/^orders\t/m, "$mode: a dump of a new standby has the definitions");
	$standby->promote;
	is(contents($standby), contents($new), "$mode: the standby takes over with all messages");
	$standby->stop;
	$new->stop;
}
done_testing();
