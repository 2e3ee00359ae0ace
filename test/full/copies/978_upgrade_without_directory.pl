# pg_upgrade fails if the directory of the old cluster's queues is missing, or if the new one would be deleted with the old cluster.
# A cluster that never had a queue needs no directory.

use strict;
use warnings;

use File::Path qw(rmtree);
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogUpgrade;
use Test::More;

my $old = QlogNode->started('old', conf => ['fsync = off']);
my $messages = q{select string_agg(payload::text, '') from queue_peek('mail')};
my $away = $old->basedir . '/away';

$old->sql(q{select queue_push_batch('mail', '{1,2,3}')});
$old->stop;
rename $old->qlog_dir, $away or die "rename: $!";
like(upgrade($old, new_cluster('refused')), qr/the queues of the old cluster cannot be upgraded.*IDENTITY" cannot be found/s, 'pg_upgrade fails without the directory');

rmtree($old->qlog_dir);
rename $away, $old->qlog_dir or die "rename: $!";
like(upgrade($old, new_cluster('inside', "qlog.data_directory = '${\ $old->data_dir }/new_queues'")), qr/new_queues" would be deleted with the old cluster/,
	'it also fails if the new directory lies in the old PGDATA');

my $new = new_cluster('new');
is(upgrade($old, $new), '', 'it succeeds when the directory is back');
$new->start;
is($new->sql($messages), '123', 'with the messages');
$new->stop;

my $unused = QlogNode->started('unused', conf => ['fsync = off']);
my $fresh = new_cluster('fresh');
$unused->stop;
rmtree($unused->qlog_dir);
is(upgrade($unused, $fresh), '', 'a cluster without queues needs no directory');
$fresh->start;
is($fresh->sql("select from queue_push('mail', '4'); $messages") =~ s/\s//gr, '4', 'and the new cluster serves queues');
$fresh->stop;

done_testing();
