# A dump has all messages, or fails with a hint that works. Only this database's unfinished messages can make it fail.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogNode;
use Test::More;

QlogNode->plain_layout;
my $node = QlogNode->started('main', init => { allows_streaming => 1 }, conf => [ 'fsync = off', 'qlog.compression_level = 0' ]);

$node->sql('create role clerk login; create role stranger login; create role backup login in role pg_read_all_data');
new_database($node, $_) foreach qw(shop idle);

# The server files its notes about databases by their OIDs modulo 251, so these two would share a place.
$node->sql('create database neighbour oid ' . $node->sql(q{select oid::bigint + 251 * 1000 from pg_database where datname = 'shop'}));
$node->safe_psql('neighbour', 'create extension qlog');
$node->safe_psql(
	'shop', q{
	create table orders as select 'a row of the table' as note;
	grant select on orders to public;
	select queue_push('mail', '"a finished payload"');
	select queue_pop('mail', auto_ack => true);
	select queue_push('mail', '1');
	select queue_push('pay', '"a waiting payload"');
	select queue_push('pay', '2');
	select queue_create('empty'), queue_grant('mail', 'clerk', 'pop')});

# Checks that pg_dump copies the table, and which messages it has.
sub dump_is
{
	my ($server, $options, $expected, $name) = @_;
	my $dump = run_tool($server, 'pg_dump', @$options, 'shop');

	ok($dump->{status} == 0 && $dump->{output} =~ /^a row of the table$/m, "$name: the dump has the table") or diag $dump->{errors};
	return is(join(' ', sort map { $_->{queue} } grep { $_->{kind} eq 'message' } rows_of($dump->{output})), $expected, "$name: the dump has $expected");
}

# Checks that pg_dump fails for this reason, and that it copies the table with the option that the hint gives.
sub dump_fails
{
	my ($options, $reason, $name) = @_;
	my $dump = run_tool($node, 'pg_dump', @$options, 'shop');
	my ($flag) = $dump->{errors} =~ /To dump without any messages, add (\S+')\./;

	is($dump->{status}, 1, "$name: the dump fails");
	like($dump->{errors}, $reason, "$name: it says why");
	$dump = run_tool($node, 'pg_dump', @$options, $flag =~ s/'//gr, 'shop');
	return ok($dump->{status} == 0 && $dump->{output} =~ /^a row of the table$/m, "$name: the hint gives a dump of the table");
}

# Runs a check with the option for a snapshot after which the queues have changed, so that the dump needs a replay.
sub while_busy
{
	my ($check, $begin) = @_;
	my $exporter = session_of($node, 'shop');

	$exporter->value($begin // 'begin isolation level repeatable read');
	my $snapshot = $exporter->value('select pg_export_snapshot()');
	$node->safe_psql('shop', q{select queue_push('mail', '"passing"', 'other'); select queue_pop('mail', partition => 'other', auto_ack => true)});
	$check->(["--snapshot=$snapshot"]);
	return $exporter->close;
}

dump_fails([qw(-U clerk)], qr/cannot dump the messages of queue "pay"\n.*may not read/, 'a role that may read one queue');
$node->safe_psql('shop', q{select queue_grant('pay', 'clerk', 'pop')});
dump_is($node, [qw(-U clerk)], 'mail pay pay', 'with the privilege pop on each queue that has messages');
$node->safe_psql('shop', 'grant all on all tables in schema public to stranger');
dump_fails([qw(-U stranger)], qr/may not read/, 'a grant on the table');
$node->safe_psql('shop', 'revoke execute on all functions in schema public from public');
dump_is($node, [qw(-U backup)], 'mail pay pay', 'pg_read_all_data without EXECUTE');
is(read_dump(session_of($node, 'shop')), 3, 'a session without the settings of pg_dump reads the present');

while_busy(sub { dump_is($node, @_, 'mail pay pay', 'the snapshot of another program') });
while_busy(sub { dump_fails(@_, qr/Export it under REPEATABLE READ/, 'a snapshot from READ COMMITTED') }, 'begin');

$node->safe_psql('shop', q{create foreign table mail_copy (payload json) server queue_copy options (queue 'mail')});
like(run_tool($node, qw(pg_dump --include-foreign-data=queue_copy shop))->{errors},
	qr/Leave out --include-foreign-data/, 'a foreign table cannot bring the messages a second time');

$node->backup('backup');
my $standby = QlogNode->new('standby');
$standby->init_from_backup($node, 'backup', has_streaming => 1);
$standby->start;
dump_is($standby, [], 'mail pay pay', 'a standby');
is(scalar rows_of(run_tool($standby, qw(pg_dump idle))->{output}), 0, 'a database without queues has no rows on a standby');
$standby->restart;
dump_is($standby, [], 'mail pay pay', 'a standby that has just restarted');
$standby->stop;

# A dump has all logs written to their files.
sub write_logs { return run_tool($node, qw(pg_dump shop)) }

sub damage
{
	my ($text) = @_;
	my $places = 0;

	write_logs();
	foreach my $log (0, map { split /\n/, $node->safe_psql($_, 'select log_id from qlog_queues') } qw(shop neighbour))
	{
		foreach my $file (glob $node->log_dir($log) . '/*.qlog')
		{
			my $position = index(slurp_file($file), $text);

			next if $position < 0;
			QlogNode::patch($file, $position, 'X');
			$places++;
		}
	}
	return $places || die "no file has $text\n";
}

$node->sql('select qlog_checkpoint(true)');
$node->safe_psql('neighbour', q{select queue_create('theirs'); select queue_push('theirs', '"their payload"'); select queue_push('theirs', '2')});
damage('their payload');
while_busy(sub { dump_is($node, @_, 'mail pay pay', 'damage in another database') });
$node->safe_psql('neighbour', q{select queue_subscribe('theirs', 'their group')});
damage('their group');
while_busy(sub { dump_is($node, @_, 'mail pay pay', 'a damaged entry of another database') });
my $their_log = $node->log_dir($node->safe_psql('neighbour', 'select log_id from qlog_queues'));
foreach my $age ('new', 'older')
{
	$node->safe_psql('neighbour', q{select qlog_checkpoint(true); select queue_push('theirs', '3')}) if $age eq 'older';
	write_logs();
	rename $their_log, "$their_log-away" or die $!;
	while_busy(sub { dump_is($node, @_, 'mail pay pay', "another database's $age log is missing") });
	rename "$their_log-away", $their_log or die $!;
	chmod 0, $their_log or die $!;
	while_busy(sub { dump_is($node, @_, 'mail pay pay', "another database's $age log is unreadable") });
	chmod 0700, $their_log or die $!;
}

$node->safe_psql('shop', q{select queue_subscribe('empty', 'our group')});
damage('our group');
while_busy(sub { dump_fails(@_, qr/was durable and is damaged.*call qlog_checkpoint\(true\)/s, 'a damaged entry of this database') });
$node->sql('select qlog_checkpoint(true)');
while_busy(sub { dump_is($node, @_, 'mail pay pay', 'after the call that the hint names') });
$node->safe_psql('shop', q{select queue_push('mail', '"a recent payload"', 'recent'); select queue_pop('mail', partition => 'recent', auto_ack => true)});
damage('a recent payload');
damage('a finished payload');
dump_is($node, [], 'mail pay pay', 'damage to a finished message');
while_busy(sub { dump_is($node, @_, 'mail pay pay', 'the same in a replay') });
{
	local $ENV{PGOPTIONS} = '-c qlog.debug_fault=read=EIO';
	dump_fails([], qr/could not be read/, 'files that cannot be read');
}
damage('a waiting payload');
dump_fails([], qr/queue "pay"\n.*damaged/, 'damage to a waiting message');

$node->append_conf('postgresql.conf', "shared_preload_libraries = ''");
$node->restart;
dump_fails([], qr/not in service/, 'a server that does not preload qlog');
is(run_tool($node, qw(pg_dump idle))->{errors}, '', 'a database without queues can still be dumped there');
is(run_tool($node, qw(psql -Xq shop -c vacuum -c), 'drop foreign table mail_copy; drop extension qlog')->{status},
	0, 'VACUUM and DROP EXTENSION work there too');

$node->stop;
done_testing();
