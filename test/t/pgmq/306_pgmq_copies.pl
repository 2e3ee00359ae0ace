# The queues of the extension pgmq pass through dumps, a template and pg_upgrade. qlog moves to its own schema first.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use QlogPgmqData;
use Test::More;

my $node = QlogNode->started('old', extension => 0, conf => ['fsync = off']);
my $dump = PostgreSQL::Test::Utils::tempdir() . '/dump';

$node->sql('create role alice; create role app; create database shop');
$node->safe_psql('shop', 'create extension pgmq cascade; create extension qlog_own_schema');
fill_pgmq($node, 'shop');
$node->safe_psql('shop', q{select qlog.queue_set('orders', 'retry_limit', '7'), qlog.queue_subscribe('orders', 'audit', 'oldest')});
my $contents = pgmq_contents($node, 'shop');
my $definitions = 'select qlog.queue_definitions() order by 1';
my $defined = $node->safe_psql('shop', $definitions);

# restored(DATABASE, DUMP OPTIONS, RESTORE OPTIONS): returns what pg_restore has to say.
sub restored
{
	my ($database, $dump_options, $restore_options) = @_;

	system_or_bail('pg_dump', '-Fc', @$dump_options, '-f', $dump, $node->connstr('shop'));
	$node->sql("create database $database") unless grep { $_ eq '--clean' } @$restore_options;
	return (run_command([ 'pg_restore', @$restore_options, '-d', $node->connstr($database), $dump ]))[1];
}

foreach my $case ([ 'whole', [], ['--single-transaction'] ], [ 'parallel', ['--inserts'], ['--jobs=4'] ], [ 'whole', [], ['--clean'] ])
{
	my ($database, $how) = ($case->[0], $case->[2][0]);

	is(restored(@$case), '', "$how: the restore has no complaint");
	is(pgmq_contents($node, $database), $contents, "$how: messages, archives, bindings and privileges are the same");
	is($node->safe_psql($database, $definitions), $defined, "$how: and so are options, owners and groups");
	is($node->safe_psql($database, q{set role app; select pgmq.send('Orders', '9')}), 9, "$how: ids go on");
}
rename $dump, "$dump.whole" or die $!;
is(restored('bare', ['--schema-only'], []), '', 'a dump of the schema is restored');
is($node->safe_psql('bare', q{set role alice; select pgmq.send('empty', '1')}), 1, 'and its queues work');
is((run_command([ qw(pg_restore -a -t topic_bindings -t notify_insert_throttle -d), $node->connstr('bare'), "$dump.whole" ]))[1], '',
	'bindings may arrive before their queues, as in a parallel restore');
is(restored('untriggered', [], [qw(--section=pre-data)]) . (run_command([ qw(pg_restore -a --disable-triggers -d), $node->connstr('untriggered'), $dump ]))[1],
	'', 'a restore without triggers has no complaint');
system_or_bail(qw(pg_restore --section=post-data -d), $node->connstr('untriggered'), $dump);
is(pgmq_contents($node, 'untriggered'), $contents, 'and brings the messages');
like((run_command([ qw(pg_restore -a -t qlog_dumped_messages -d), $node->connstr('whole'), $dump ]))[1], qr/cannot restore the messages of queue/,
	'a second restore does not double them');

# The manual's recipe for a dump of the schema, with options that differ from those of a new table's queue.
$node->sql('create database app_test template shop; create database built; create database pushed');
$node->safe_psql('app_test', q{select qlog.queue_set('orders', 'delay', '90 s'), qlog.queue_reset('empty', 'retry_limit'),
	qlog.queue_reset('fast', 'partition_concurrency'), qlog.queue_create('plain', '{"numbered": true}')});
my ($recipe) = page_blocks('doc/howto/frameworks.md', 'sh');
my $queues = 'select queue, owner, options from qlog.qlog_queues order by 1';
{
	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'app_test');
	system_or_bail('sh', '-ec', "mkdir '$dump.d'; cd '$dump.d'\n$recipe->{code}");
}
is_deeply([ ($node->psql('built', "\\i $dump.d/structure.sql"))[ 0, 2 ] ], [ 0, '' ], 'the definitions follow the tables without a complaint');
is($node->safe_psql('built', "$queues; $definitions"), $node->safe_psql('app_test', "$queues; $definitions"), 'and bring options, owners and groups');

$node->safe_psql('built', q{select qlog.queue_push('empty', '\x00ff'::bytea, 'part', 'once', ttl => '1 h');
	select qlog.queue_push('empty', '{"b":1,  "a":1e2}', 'late', 'twice', '{"x-pgmq-group":"other"}', delay => '1 h', ttl => '2 h');
	select qlog.queue_push('empty', '"\u0000"'), qlog.queue_push('empty', '4', dedup_id => 'twice');
	select qlog.queue_set('empty', 'dedup_window', 'off');
	select qlog.queue_push('empty', '5', dedup_id => 'twice');
	select qlog.queue_reset('empty', 'dedup_window');
	select qlog.queue_push('empty', '6', dedup_id => 'last'), pgmq.send('empty', null::jsonb)});
system_or_bail('pg_dump', '-f', "$dump.sql", $node->connstr('built'));
$node->safe_psql('pushed', "\\i $dump.sql");
my $pushed = q{select message_id, partition, dedup_id, payload, payload_bytes, headers, pushed_at, expires_at, state
	from qlog.qlog_messages where queue = 'empty' order by 1};
is($node->safe_psql('pushed', $pushed), $node->safe_psql('built', $pushed), 'a dump has pushed messages unchanged');
is($node->safe_psql('pushed', q{select from qlog.queue_push('empty', '8', dedup_id => 'last'); select count(*) from pgmq.q_empty}) + 0, 7,
	'and their dedup ids are taken');

$node->sql('create database clone template shop');
is($node->safe_psql('clone', q{select pgmq.send('Orders', '1'); select pgmq.archive('Orders', 8)}), "8\nt", "a clone's ids start above its archive");
$node->sql("drop database $_") foreach qw(whole parallel bare untriggered app_test built pushed clone);
$node->stop;

my $new = QlogNode->new('new');
$new->init;
command_ok([ 'pg_upgrade', '--no-sync', '-b', $node->config_data('--bindir'), '-d', $node->data_dir, '-D', $new->data_dir,
	'-s', $new->host, '-p', $node->port, '-P', $new->port ], 'pg_upgrade');
system_or_bail('cp', '-a', $node->qlog_dir, $new->qlog_dir);
$new->start;
$new->safe_psql('shop', 'select qlog.qlog_adopt(dry_run => false)');

# A start gives a leased message its whole time again.
my $without_lease = sub { $_[0] =~ s/^(2\|1\|[^|]+\|)[^|]+/$1/mr };
is($without_lease->(pgmq_contents($new, 'shop')), $without_lease->($contents), 'the upgraded database has the same contents');
is($new->safe_psql('shop', q{select pgmq.send('Orders', '9'); select pgmq.create('more'); select pgmq.send('more', '1')}), "9\n\n1", 'and goes on');
like((run_command([ 'pg_dump', $new->connstr('shop') ]))[0], qr/^queue\torders\t.*"last_number": 9\b/m, 'its dump has the last id');
$new->stop;
done_testing();
