# qlog_load pushes the lines of a file as they are, however it was saved. After a bad line nothing is pushed.
# Needs: python3

use strict;
use warnings;

use Encode qw(decode encode);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $bom = "\xef\xbb\xbf";
my @lines = ('{"name": "Jos\u00e9", "url": "https:\/\/example.com", "path": "C:\\\\temp\\\\new"}', qq{[1,\t"Gr\xc3\xbc\xc3\x9fe"]}, '"\\\\N"', ' null', '7');
my $plain = join '', map { "$_\n" } @lines;

@ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');

# Returns the exit status, all output, and the payloads that arrived.
sub load
{
	my ($content, @arguments) = @_;

	unlink "$dir/input";
	append_to_file("$dir/input", $content);
	IPC::Run::run([ 'qlog_load', @arguments ? @arguments : ('q', "$dir/input") ], '<', "$dir/input", '>&', \my $output);
	return ($? >> 8, $output, $node->sql(q{select payload from qlog_queues, queue_pop(queue, 10000, auto_ack => true)}));
}

$node->sql(q{select queue_create('q'); create role guest login});
foreach my $case (
	[ 'plain', $plain ],
	[ 'no last line end', $plain =~ s/\n\z//r ],
	[ 'CRLF', $plain =~ s/\n/\r\n/gr ],
	[ 'CR', $plain =~ s/\n/\r/gr ],
	[ 'CR between the lines, and blank ones', $plain =~ s/\n\z//r =~ s/\n/\r\r/gr ],
	[ 'CR in UTF-16', encode('UTF-16LE', decode('UTF-8', $bom . $plain =~ s/\n/\r/gr)) ],
	[ 'all three line ends', $plain =~ s/\n/\r/r =~ s/\n/\r\n/r ],
	[ 'UTF-16 without a byte order mark', encode('UTF-16LE', decode('UTF-8', $plain)) ],
	[ 'a byte order mark', "$bom$plain" ],
	[ 'blank lines', "$bom\n" . $plain =~ s/\n/\n\n \t\r\n/gr ],
	[ 'joined files', $plain =~ s/\n/\r\n$bom/r ],
	map { [ $_, encode($_, decode('UTF-8', $bom . $plain =~ s/\n/\r\n/gr)) ] } qw(UTF-16LE UTF-16BE UTF-32LE))
{
	is_deeply([ load($case->[1]) ], [ 0, qq{pushed 5 to queue "q"\n}, join "\n", @lines ], $case->[0]);
}
like(join('|', load(qq{{"a":\r1}\n})), qr/^3\|.*Line 1 of the file is not JSON.*\|\z/s, 'a CR inside a value ends its line');
is((load(qq{"a\xe2\x80\xa8b\xc2\x85c"\n}))[2], qq{"a\xe2\x80\xa8b\xc2\x85c"}, "Unicode's other separators do not");
is((load("\n" x 70000 . "[\n1]"))[1] =~ tr/\n//, 2, 'an array is noticed behind many blank lines');
like((load("1\r2\r{\r4\r"))[1], qr/COPY input, line 3\b/, 'lines that end with CR are counted');
is_deeply([ load('') ], [ 0, qq{pushed 0 to queue "q"\n}, '' ], 'an empty file');
is_deeply([ load('1', '--', q{-it's \\ :odd}, '-') ], [ 0, qq{pushed 1 to queue "-it's \\ :odd"\n}, '1' ], 'standard input, and any name');

foreach my $bad ('{"cut": ', '1 2', '\.', '\N', "\"Gr\xfc\xdfe\"", "1\0")
{
	my ($status, $output, $pushed) = load("1\n\n2\r\n$bad\n" . "select queue_push('q', '3');\n" x 9000);

	like("$status $output", qr/^3 .*COPY input, line 4\b.*nothing was pushed/s, 'a bad line is named: ' . $bad =~ s/[^ -~]/?/gr);
	is($pushed, '', 'and nothing is pushed');
}
like(join('|', load("1\0002\n")), qr/^3\|.*line 1\b.*\|\z/s, 'a zero byte at the start is not lost');
like(join('|', load(encode('UTF-16LE', "\x{feff}" . "1\n" x 9000) . "\x00\xd8")), qr/^3\|.*nothing was pushed, because the file is no valid text.*\|\z/s, 'input that breaks off pushes nothing');
like(join('|', load($plain, '-U', 'guest', 'q', '-')), qr/^3\|.*permission denied.*\|\z/s, 'the privilege push is needed');
like(join('|', load($plain, '--dbname=missing', 'q', '-')), qr/^2\|.*"missing" does not exist/s, 'a failed connection has its own status');
like(join('|', load('', 'q', $_)), qr/^1\|.*cannot read file/, 'so has a file that cannot be read') foreach $dir, "$dir/missing";
program_help_ok('qlog_load');
program_version_ok('qlog_load');
program_options_handling_ok('qlog_load');

my ($example) = page_blocks('doc/operations/backup.md#load-messages-from-a-file', 'sh');
my $with_copy = example_block('load_with_copy.sh');
page_database($node, 'shop');
is_deeply([ run_command([ 'sh', '-ec', "cd '$dir'; export PGUSER=app; $example->{code}" ]) ],
	[ $example->{output} =~ s/\n\z//r, '' ], 'the commands of the manual print what it says');
is_deeply([ run_command([ 'sh', '-ec', "export PGUSER=app PGDATABASE=shop; $with_copy->{code}" ]) ],
	[ $with_copy->{output} =~ s/\n\z//r, '' ], 'and so does its COPY');
$node->safe_psql('shop', q{set role app; select queue_push('orders', '1'), queue_push('orders', '2'); select queue_reject(lease_id) from queue_pop('orders')});
block_sql_ok($node, 'shop', example_block($_), 'app') foreach qw(export_queue.sql import_queue.sql);
is($node->safe_psql('shop', q{select queue, payload, state from qlog.qlog_messages where queue ~ '_orders' order by 1}),
	"dead_orders|1|ready\nnew_orders|2|ready", 'the move keeps the dead letter apart');

my ($copy) = $with_copy->{code} =~ /^(COPY .*;)/m;
like(($node->psql('shop', "$copy\ndedup_id,partition,deliver_at,payload\na,b,,1\n\\.\n"))[2],
	qr/column name mismatch/, 'its COPY refuses columns in another order');

my ($raw) = slurp_file("$ENV{TEST_INPUTS}/doc/operations/backup.md") =~ /raw JSON needs `(.*?)`/;
is($node->safe_psql('shop', "copy new_reminders (payload) from stdin $raw;\n$lines[0]\n\\.\nselect payload from qlog.queue_pop('reminders');"),
	$lines[0], 'and its options for raw JSON keep backslashes');
$node->stop;

done_testing();
