# The findings about dumps: their hints are true and harmless, and they end with their causes.
# Only in a full run: it runs pg_dump for each cause of a gap, and again after its remedy.
# A dump of a standby is in hints_of_standbys.pl, and one that is overtaken in hints_of_sizes.pl.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogExactDump;
use QlogHints;
use Test::More;

QlogNode::plain_layout();

my $node = hints_server('qlog.segment_size = 1MB', 'qlog.max_message_size = 64kB', 'qlog.compression_level = 0',
	'qlog.scrub_interval = 0', 'qlog.reclaim_naptime = 100ms', 'qlog.retention_naptime = 100ms',
	'qlog.checkpoint_timeout = 100ms');
my $q = $QlogHints::QUEUE;

$node->sql(
	q{create extension qlog_dump_messages; create role clerk login; grant select on orders to clerk;
	select queue_grant('other', 'clerk', 'pop')});

sub run_dump { return run_tool($node, 'pg_dump', @_, 'postgres')->{output} }

# Each hint promises that a complete dump ends the finding. This makes one, with these options of pg_dump.
sub dump_ends_it
{
	my ($how, @options) = @_;
	my @rows;

	like(hint_of('dump_incomplete'), qr/ A complete dump ends this finding\.$/, 'the hint promises an end');
	produces_ok();
	harmless('the dump', sub { @rows = rows_of(run_dump(@options)) });
	is(scalar(grep { $_->{kind} eq 'message' } @rows), $node->sql('select count(*) from qlog_messages'),
		'it has all messages');
	return ended('dump_incomplete', $how);
}

# Fills three files of the staged queue, and returns the first.
sub fill_files
{
	stage();
	as('app', "select count(queue_push($q, to_json(repeat('x', 10000)))) from generate_series(1, 30)") foreach 1 .. 10;
	return first_file();
}

sub first_file
{
	return $node->log_dir($node->sql("select log_id from qlog_queues where queue = $q")) . '/r00000001.qlog';
}

sub await_removal
{
	my ($file, $name) = @_;

	$node->wait_until(sub { $node->sql('select qlog_checkpoint(true)'); !-e $file }, "the removal of $file");
	return pass($name);
}

subtest 'dump_incomplete: privilege' => sub {
	my %steps = (
		'the privilege pop' => sub { as('app', "select queue_grant($q, 'clerk', 'pop')") },
		'pg_read_all_data' => sub { $node->sql('grant pg_read_all_data to clerk') });

	foreach my $right (sort keys %steps)
	{
		stage();
		push_many(2);
		run_dump(qw(-U clerk));
		like(hint_of('dump_incomplete'), qr/$right/, "the hint offers $right");
		harmless('the grant', $steps{$right});
		dump_ends_it("with $right", qw(-U clerk));
		$node->sql('revoke pg_read_all_data from clerk');
	}
};

subtest 'dump_incomplete: not_pg_dump' => sub {
	# Behind a pooler, the settings of pg_dump may stay in another session.
	read_dump(session_of($node, 'postgres'));
	like(hint_of('dump_incomplete'), qr/^Run pg_dump on a direct connection/, 'the hint');
	dump_ends_it('with a direct connection');
};

subtest 'dump_incomplete: imported_snapshot' => sub {
	my $exporter = session_of($node, 'postgres');

	run_dump('--snapshot=' . $exporter->value('begin isolation level repeatable read; select pg_export_snapshot()'));
	like(hint_of('dump_incomplete'), qr/^Run pg_dump without --snapshot/, 'the hint');
	dump_ends_it('without that option');
	$exporter->close;
};

subtest 'dump_incomplete: released' => sub {
	my $dump = begin_dump($node, 'postgres');

	$dump->query('copy public.orders to stdout');
	read_dump($dump);
	like(hint_of('dump_incomplete'), qr/^Read the messages once for each snapshot, and before the other/, 'the hint');
	$dump->close;

	$dump = begin_dump($node, 'postgres');
	is(read_dump($dump), $node->sql('select count(*) from qlog_messages'), 'the first read has all messages');
	ended('dump_incomplete', 'with that order');
	read_dump($dump);
	like(hint_of('dump_incomplete'), qr/^Read the messages once/, 'a second read has the same hint');
	$dump->close;
	dump_ends_it('with pg_dump');
};

subtest 'dump_keeps_files, and dump_incomplete: disk_space' => sub {
	my $file = fill_files();
	my $dump = begin_dump($node, 'postgres');
	my $messages = $node->sql('select count(*) from qlog_messages');

	like(hint_of('dump_keeps_files'), qr/once the dump has read the messages, or if the disk fills up/, 'the hint');
	as('app', "select queue_purge($q)");
	produces_ok();
	$node->sql('select qlog_checkpoint(true)');
	ok(-e $file, 'the dump keeps a file of purged messages');
	harmless('reading', sub { is(read_dump($dump), $messages, 'and still gets them') });
	ended('dump_keeps_files', 'once they are read');
	await_removal($file, 'the file is reclaimed, although the dump goes on');
	$dump->close;

	$file = fill_files();
	$dump = begin_dump($node, 'postgres');
	hint_of('dump_keeps_files');
	as('app', "select queue_purge($q)");
	$node->fault('measure=ENOSPC');
	ended('dump_keeps_files', 'if the disk fills up');
	await_removal($file, 'the file is reclaimed then too');
	read_dump($dump);
	$dump->close;
	like(hint_of('dump_incomplete'), qr/^Make room on the disk, and repeat the dump/, 'that dump has a gap');
	$node->fault('');
	ended('pushes_refused', 'with room');
	dump_ends_it('with room');
};

subtest 'dump_incomplete: damage' => sub {
	stage();
	as('app', "select queue_push($q, '\"intact\"'); select queue_push($q, '1')");
	$node->sql('select qlog_checkpoint(true)');
	QlogNode::patch(first_file(), index(slurp_file(first_file()), 'intact'), 'broken');
	run_dump();
	like(hint_of('dump_incomplete'), qr/^Examine the queues with qlog_verify\(\)/, 'the hint');
	is(as('watcher', 'select distinct queue from qlog_verify()'), "o'q", 'a monitor finds the queue');
	$node->sql("select qlog_repair($q, dry_run => false); select qlog_checkpoint(true)");
	dump_ends_it('after the repair');
};

subtest 'dump_incomplete: no_checkpoint_snapshot' => sub {
	my %steps = (
		'qlog_checkpoint(true)' => sub { $node->sql('select qlog_checkpoint(true)') },
		'qlog.snapshot_interval' => sub {
			$node->sql(q{alter system set qlog.snapshot_interval = '5 min'; select pg_reload_conf()});
			$node->wait_until(sub { () = glob $node->qlog_dir . '/snapshots/*.qsnap' }, 'a snapshot');
		});

	foreach my $remedy (sort keys %steps)
	{
		$node->sql('alter system set qlog.snapshot_interval = 0');
		$node->stop;
		unlink glob $node->qlog_dir . '/snapshots/*.qsnap';
		$node->start;
		produces_ok();
		run_dump();
		like(hint_of('dump_incomplete'), qr/\Q$remedy\E/, "the hint offers $remedy");
		harmless($remedy, $steps{$remedy});
		dump_ends_it("with $remedy");
	}
};

subtest 'dump_incomplete: out_of_service' => sub {
	harmless(
		'the outage',
		sub {
			$node->sql('alter system set max_worker_processes = 0');
			$node->restart;
			run_dump();
			like(hint_of('dump_incomplete'), qr/^qlog_check_setup\(\) says why/, 'the hint');
			like(as('watcher', q{select hint from qlog_check_setup() where status = 'error'}),
				qr/max_worker_processes/, 'and it does');
			$node->sql('alter system reset max_worker_processes');
			$node->restart;
		});
	produces_ok();
	is(read_dump(begin_dump($node, 'postgres')), $node->sql('select count(*) from qlog_messages'),
		'a dump is complete');
	ended('dump_incomplete', 'with the outage');
};

$node->stop;
done_testing();
