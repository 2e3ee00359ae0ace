# After pg_upgrade --link the messages are there with no further step, and a copy by hand works too. After a crash, pg_upgrade fails
# and the old cluster goes on. test/long has the same between two versions (160_pg_upgrade), and with directories outside PGDATA (761_upgrade_outside).

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogMove;
use QlogNode;
use QlogUpgrade;
use Test::More;

sub copy_of
{
	my ($node, $name) = @_;
	my $copy = QlogNode->new($name);

	system_or_bail('cp', '-a', $node->data_dir, $copy->data_dir);
	$copy->append_conf('postgresql.conf', 'port = ' . $copy->port);
	return $copy;
}

sub files_in { return join '', sort qx{find @_ -type f -printf '%p %s %T@\\n'} }

# The database "postgres" has the extension but no queue.
my $old = QlogNode->started('old');
my $lease = fill_shop($old);
my $contents = shop_contents($old);
my $new = new_cluster('new');

# The WAL has a push that only a regular start brings into the directory.
$old->sql(q{select pg_current_xact_id(), queue_push('brief', '1')});
$old->stop('immediate');
system_or_bail('pg_ctl', '-D', $old->data_dir, '-l', $old->logfile, '-o', '-b', $_) foreach qw(start stop);
like(upgrade($old, new_cluster('refused'), '--link'), qr/ERROR:  the queues of the old cluster cannot be upgraded.*clean stop.*HINT:.*qlog.upgrade_queues/s,
	'pg_upgrade fails after a crash');
$old->start;
is($old->sql(q{select payload from queue_peek('brief'); select queue_drop('brief')}), "1\nt", 'and the old cluster goes on');
$old->stop;

# A start before the upgrade gives the new cluster a directory of its own.
$new->start;
$new->wait_for_log(qr/qlog: ready/);
$new->stop;
my @files = map { files_in($_->qlog_dir) } $old, $new;
is(upgrade($old, $new, '--check', '--link'), '', 'pg_upgrade --check');
is(files_in($new->qlog_dir) . leftovers_in($new->data_dir), $files[1], 'changes nothing');
is(upgrade($old, $new, '--link', '--jobs', 2), '', 'pg_upgrade --link --jobs');
is(files_in($old->qlog_dir), $files[0], 'leaves the old directory alone');

my $by_hand = copy_of($new, 'by_hand');
system_or_bail('cp', '-a', $old->qlog_dir, $by_hand->data_dir);
$by_hand->start;
is($by_hand->sqlstate('table qlog_queues'), '55000', 'a copy by hand waits for qlog_adopt');
is($by_hand->sql('select * from qlog_adopt(dry_run => false)'), 'shop|orders|alice|1001|1|1|', 'which takes it');
is(shop_contents($by_hand) . leftovers_in($by_hand->data_dir), $contents, 'with all messages, and deletes the staged files');
$by_hand->stop;

# This copy has the right record of its stop, but one of its logs was not copied to the end.
my $partial = copy_of($new, 'partial');
system_or_bail('cp', '-a', $old->qlog_dir, $partial->data_dir);
my $log = (split /\n/, qx{find @{[ $partial->qlog_dir ]} -name '*.qlog' | sort})[-1];
truncate $log, 4096 or die "truncate: $!";
$partial->start;
like(($partial->psql('postgres', 'select qlog_adopt(dry_run => false)'))[2], qr/differs from the copy that pg_upgrade has made.*\Q$log\E/s,
	'a copy by hand that differs from the staged one is refused');
$partial->stop;
rmtree($partial->qlog_dir);
$partial->start;
is(shop_contents($partial), $contents, 'and the staged one is still there');
$partial->stop;

my $late = copy_of($new, 'late');
my $adopt_again = sub {
	$late->stop;
	rmtree($late->qlog_dir);
	system_or_bail('cp', '-a', $old->qlog_dir, $late->data_dir);
	$late->start;
	return $late->sqlstate('select qlog_adopt(dry_run => false)');
};
$late->start;
$late->sql('table qlog_queues');
is($adopt_again->() // shop_contents($late), $contents, 'a copy by hand may also come after the first start');
$late->sql(q{select queue_push('later', '1')});
is($adopt_again->(), '55000', 'but not after further queue work');
$late->stop;

# An operator moves the new PGDATA, and deletes the old one. The first start is killed in the adoption.
my $moved = QlogNode->new('moved');
rename $new->data_dir, $moved->data_dir or die "rename: $!";
rmtree($old->data_dir);
$moved->append_conf('postgresql.conf', 'port = ' . $moved->port . "\nqlog.debug_stop = 'adopt-after-checkpoint'");
$moved->start;
$moved->wait_for_log(qr/stopped at/);
$moved->kill9_everything;
$moved->append_conf('postgresql.conf', "qlog.debug_stop = ''");
$moved->start;
is(shop_contents($moved), $contents, 'all messages are there without a further step');
is(read_dump(begin_dump($moved, 'shop')), 1003, 'the first dump after the upgrade has the messages and the dead letter');
is(leftovers_in($moved->data_dir), '', 'nothing of the upgrade is left');
unlike(slurp_file($moved->logfile), qr/WARNING/, 'the log has no warning');
is($moved->sql('select * from qlog_adopt(dry_run => false)'), 'shop|orders|alice|1001|1|1|', 'qlog_adopt still succeeds');
check_shop_works($moved, $lease);
$moved->stop;

done_testing();
