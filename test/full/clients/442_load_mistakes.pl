# qlog_load takes a JSON array if asked to, and is not misled by one or by a glob. Its hints and qlog_report's name the real cause.
# Needs: python3

use strict;
use warnings;

use Encode qw(decode encode);
use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use Test::More;

my $node = QlogNode->started('main', extension => 0, conf => [ 'fsync = off', "qlog.max_message_size = '64kB'" ]);
my $dir = PostgreSQL::Test::Utils::tempdir;
my $bom = "\xef\xbb\xbf";

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
$node->sql(q{set client_min_messages = warning; create extension qlog_own_schema cascade; select qlog.queue_create('q'); create role guest login});

# Runs a command in the folder of the files, and returns its exit status and all output.
sub outcome
{
	my @command = @_;

	IPC::Run::run(\@command, '<', "$dir/input.json", '>&', \my $output, init => sub { chdir $dir or die "$dir: $!" });
	return ($? >> 8) . " $output";
}

sub save
{
	my ($name, $content) = @_;

	unlink "$dir/$name";
	append_to_file("$dir/$name", $content);
	return;
}

# Loads a text into the queue q. Returns the outcome, and then the payloads that arrived, with a bar between them.
sub load
{
	my ($content, @options) = @_;

	save('input.json', $content);
	return outcome('qlog_load', @options, 'q', 'input.json') . arrived();
}

sub arrived { return $node->sql(q{select string_agg(payload::text, '|') from qlog.queue_pop('q', 100, auto_ack => true)}) }

my @elements = ('{"name": "Jos\u00e9", "path": "C:\\\\new"}', qq{[1,\t"Gr\xc3\xbc\xc3\x9fe"]}, '1.50', 'null');
my $compact = '[' . join(',', @elements) . ']';
my $pretty = "[\n  " . join(",\n  ", @elements) . "\n]\n";
foreach my $case (
	[ 'on one line', "$compact\n" ],
	[ 'without a line end', $compact ],
	[ 'on many lines', $pretty ],
	[ 'with its first element beside the bracket', $pretty =~ s/\n//r ],
	[ 'among blank lines', "\n \r\n\t$compact\n\n" ],
	[ 'as Windows saves it', "$bom\r\n" . $pretty =~ s/\n/\r\n/gr ],
	[ 'in UTF-16', encode('UTF-16LE', decode('UTF-8', "$bom$compact\r\n")) ])
{
	my ($how, $content) = @$case;

	is(load($content, '--array'), qq{0 pushed 4 to queue "q"\n} . join('|', @elements), "an array $how gives its elements");
	like(load($content), qr/\A3 .*one JSON array\n.*add --array.*\n\z/, 'and is refused without --array');
}
my $large = '[' . join(',', (sprintf '"%040000d"', 0) x 2) . ']';
like(load($large), qr/\A3 .*one JSON array\n.*add --array.*\n\z/, 'so is an array that is too large for one message');
like(load($large, '--array'), qr/\A0 pushed 2 /, 'whose elements fit');
is(load('[]', '--array'), qq{0 pushed 0 to queue "q"\n}, 'an empty array');
like(load($_, '--array'), qr/\A3 .*must hold one JSON array[^\n]*\n\z/s, '--array refuses ' . s/\n/ /gr) foreach '{"a": [1]}', "[1]\n[2]\n", '[1,', '';
like(load("[\n1,\n\noops\n]", '--array'), qr/\A3 .*JSON data, line 4\b.*\n\z/s, 'and names the line of a fault');
like(load('[1]', '--array', '--lines'), qr/\A1 .*--lines: not allowed with argument --array/, 'the two options do not go together');

# JSON Lines whose lines are arrays.
is(load("[1]\n[2]\n"), qq{0 pushed 2 to queue "q"\n[1]|[2]}, 'several arrays are messages');
is(load("[1, 2]\n", '--lines'), qq{0 pushed 1 to queue "q"\n[1, 2]}, 'so is a single one with --lines');
save('one.jsonl', "[1, 2]\n");
save($_, "[1, 2]\n") foreach qw(one.txt input.json);
like(outcome(qw(qlog_load q), $_) . arrived(), qr/\A0 .*warning: .*--array.*\npushed 1 .*\n\[1, 2\]\z/, "or from \"$_\", with a warning")
  foreach qw(one.jsonl one.txt -);

# Files of other kinds.
save('orders.csv', "id,name\n1,widget\n");
like(outcome(qw(qlog_load q orders.csv)) . arrived(), qr/\A3 .*not JSON\n.*hint: For CSV, COPY[^\n]*\n\z/s, 'a CSV file is named as such');
like(load("id,name\n1,widget\n"), qr/\A3 .*hint: Line 1 .*For CSV, COPY[^\n]*\n\z/s, 'and suspected if the first line is no JSON');
IPC::Run::run(['gzip'], '<', \"1\n", '>', \my $packed);
like(load($packed, @$_), qr/\A3 .*hint: .*compressed.*zcat[^\n]*\n\z/s, "a compressed file gets the command that unpacks it (@$_)") foreach [], ['--array'];
is(outcome('sh', '-c', 'zcat <input.json | qlog_load q -') . arrived(), qq{0 pushed 1 to queue "q"\n1}, 'which works');
like(load("[1]\n[2\n"), qr/\A3 .*Line 2 of the file is not JSON[^\n]*\n\z/s, 'a later bad line is not taken for an array');

# A glob without a queue.
save($_, "1\n") foreach qw(a.jsonl b.jsonl q fresh);
like(outcome(qw(qlog_load a.jsonl b.jsonl)), qr/\A3 .*"a.jsonl" is a file and no queue\n/, 'two files');
like(outcome(qw(qlog_load a.jsonl b.jsonl one.jsonl)), qr/\A1 .*unrecognized arguments: one.jsonl\n.*Name the queue first/, 'three files');
is($node->sql('select queue from qlog.qlog_queues'), 'q', 'neither makes a queue');
is(outcome(qw(qlog_load q a.jsonl)) . arrived(), qq{0 pushed 1 to queue "q"\n1}, 'an existing queue may have the name of a file');
is(outcome(qw(qlog_load fresh fresh)), qq{0 pushed 1 to queue "fresh"\n}, 'and a new one that of the file that is loaded');

# Each cause has its own words, and none of another's.
my %words = (
	connection => qr/Check --host, --port/,
	extension => qr/is not installed/,
	privilege => qr/needs push on the queue|GRANT pg_monitor/,
	paused => qr/queue_resume/,
	json => qr/one JSON/,
	encoding => qr/as UTF-8/,
	interval => qr/--last cannot be "banana"/);

sub causes
{
	my ($outcome) = @_;

	return join ' ', $outcome =~ /\A(\d+)/, grep { $outcome =~ $words{$_} } sort keys %words;
}

# The folder has no socket, so no port leads to a server.
my @nowhere = ('--host', $dir, '--port', $node->port);
foreach my $format ('--lines', '--array')
{
	is(causes(load('[1]', $format, @nowhere)), '2 connection', "qlog_load $format: no server");
	is(causes(load('[1]', $format, '-d', 'missing')), '2 connection', 'no such database');
	is(causes(load('[1]', $format, '-d', 'template1')), '3 extension', 'no extension');
	is(causes(load('[1]', $format, '-U', 'guest')), '3 privilege', 'no privilege');
	is(causes(load("[\"Gr\xfc\xdfe\"]", $format)), '3 encoding', 'another encoding');
	is(causes(load('oops', $format)), '3 json', 'no JSON');
	$node->sql(q{select qlog.queue_pause('q', 'both')});
	is(causes(load('[1]', $format)), '3 paused', 'a paused queue');
	$node->sql(q{select qlog.queue_resume('q')});
}
is(causes(outcome('qlog_report', @nowhere)), '2 connection', 'qlog_report: no server');
is(causes(outcome(qw(qlog_report missing))), '2 connection', 'no such database');
is(causes(outcome(qw(qlog_report template1))), '2 extension', 'no extension');
is(causes(outcome(qw(qlog_report -U guest))), '2 privilege', 'no privilege');
is(causes(outcome(qw(qlog_report --last=banana))), '2 interval', 'no interval');
$node->sql('grant select on qlog.qlog_stat_server to guest; grant execute on function qlog.qlog_stat_server to guest');
is(causes(outcome(qw(qlog_report -U guest))), '2 privilege', 'a privilege that only the last query needs');
ok(!-e "$dir/qlog-report.html", 'a failed report writes no page');
is(causes(outcome('qlog_report', '--last=2 hours')), '0', 'a good call has no hint');
like(slurp_file("$dir/qlog-report.html"), qr/"queue":"fresh"/, 'and its page has the queues');
$node->stop;

done_testing();
