# The temporary file of a large transaction: where it lies, and that a file which cannot grow fails only its statement.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('spill', conf => ['allow_in_place_tablespaces = on']);
my $push = "select count(queue_push('q', repeat('x', 100000)::bytea)) from generate_series(1, 200)";
my $files = "select count(*) from pg_tablespace, pg_ls_tmpdir(oid) where spcname = 'scratch'";
my $pushed = "select pushed from qlog_stat_queues where queue = 'q'";

$node->sql("create tablespace scratch location ''; select queue_create('q')");
is($node->sql("set temp_tablespaces = scratch; begin; savepoint s; $push; release s; $files; commit; $files; $pushed"),
	"200\n1\n0\n200", 'the file lies in temp_tablespaces, outlives its savepoint and goes at COMMIT');

# The failed write leaves bytes in the file's buffer. The end of the transaction must not try to write them again.
foreach my $case ([ 'rollback', 200 ], [ "rollback to s; select from queue_push('q', '1'); commit", 201 ])
{
	my ($end, $total) = @$case;
	my (undef, $out, $err) = $node->psql('postgres',
		"\\set VERBOSITY sqlstate\nset temp_file_limit = '1MB'; begin; savepoint s; $push; $end; $pushed", on_error_stop => 0);

	is(join(',', $err =~ /([A-Z]+:\s+\w+)/g), 'ERROR:  53400', "$end: only the push fails");
	is($out, $total, "$end: the session goes on");
}

# Earlier spills survive a failed one. Each message is an operation of its own, and their sizes lie on both sides of the buffer's.
my $payload = q{convert_to(repeat(md5(i::text), 1 + i * 7919 % 2500), 'UTF8')};
my $mixed = "select count(queue_push('mixed', $payload, (i % 100)::text)) from generate_series";
foreach my $more (0, 60)
{
	my (undef, undef, $err) = $node->psql('postgres', qq{\\set VERBOSITY sqlstate
		set qlog.transaction_memory = '1MB'; begin; $mixed(1, 100) i;
		savepoint s; set temp_file_limit = '6MB'; $mixed(1001, 1200) i; rollback to s; $mixed(101, 100 + $more) i; commit}, on_error_stop => 0);

	is(join(',', $err =~ /([A-Z]+:\s+\w+)/g), 'ERROR:  53400', "a later spill fails, and $more pushes follow");
	is($node->sql(q{select sum(hashtext(md5(payload_bytes))) from queue_pop('mixed', 1000, auto_ack => true)}),
		$node->sql("select sum(hashtext(md5($payload))) from generate_series(1, 100 + $more) i"), '... and exactly the other messages arrive');
}

# A scan has files of its own.
$node->sql("select count(*) from queue_push_batch('long', array(select to_json(n) from generate_series(1, 20000) n))");
foreach my $end ('commit', 'rollback', 'select 1 / 0; rollback', 'savepoint t; move all in c; rollback to t; commit', 'move all in c; rollback')
{
	my (undef, $out, $err) = $node->psql('postgres', qq{set temp_tablespaces = scratch; set work_mem = '64kB'; begin;
		declare c no scroll cursor for select 1 / (payload::text::int - 19999) from qlog_messages where queue = 'long';
		savepoint s; move 15000 in c; rollback to s; move 3000 in c; $files; $end; $files}, on_error_stop => 0);

	like($out . $err =~ s/.*division by zero//r, qr/\A[1-9]\n0\z/, "a scan's file lies in temp_tablespaces, and goes with: $end");
}
$node->stop;

done_testing();
