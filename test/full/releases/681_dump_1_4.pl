# A dump that release 1.4 has made restores whole: definitions, messages, pgmq's queues, outcomes, flows and steps.
use strict;
use warnings;

use QlogArchived;
use QlogNode;
use Test::More;

my $release = QlogArchived->new('1.4');
my $node = QlogNode->started('main', extension => 0, conf => ['fsync = off']);

# The objects of the dump belong to "postgres", whoever runs the test.
$node->sql(q{select 'create role postgres superuser login' where to_regrole('postgres') is null \gexec});
local $ENV{PGUSER} = 'postgres';
$node->sql('create role keeper; create role writer; create role reader; create database restored');
my ($failed, undef, $errors) = $node->psql('restored', '\i ' . $release->dump_file);
is($failed, 0, 'the dump is restored') or diag $errors;
$release->shows($node, 'dump', 'look_dump', 'has all that was dumped');

$node->stop('immediate');
$node->start;
$release->shows($node, 'dump', 'look_dump', 'also after a crash');
$node->stop;

done_testing();
