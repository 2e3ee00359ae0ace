# A flow without members, whose opening has created the queue of its follow-up, finishes in a restored dump and in a clone.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

QlogNode::without_upkeep();

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', 'client_min_messages = error' ]);
my $dump = PostgreSQL::Test::Utils::tempdir . '/dump';

local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
$node->sql("create database $_") foreach qw(shop restored);
$node->safe_psql('shop', q{create extension qlog_jobs cascade; select flow_open('after', '7')});
system_or_bail('pg_dump', '-Fc', '-f', $dump, 'shop');
system_or_bail('pg_restore', '--exit-on-error', '-d', 'restored', $dump);
$node->sql('create database clone template shop');
foreach my $db (qw(restored clone))
{
	$node->safe_psql($db, 'select qlog_finish_move()');
	is($node->safe_psql($db, 'call job_upkeep(); select queue, payload from qlog_messages'), 'after|7', "database $db gets the follow-up");
}
$node->stop;

done_testing();
