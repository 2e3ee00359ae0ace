# The reference describes every object, argument, column and setting, its examples print what it shows, and its signatures work.

use strict;
use warnings;

use IPC::Run ();
use PostgreSQL::Test::Utils;
use QlogNode;
use QlogPage;
use Test::More;

my $inputs = $ENV{TEST_INPUTS} or die 'TEST_INPUTS is not set';
my $node = QlogNode->started('main', conf => ['fsync = off']);
my $renewed = PostgreSQL::Test::Utils::tempdir;
my @pages = map { "doc/reference/$_.md" } qw(push consume failures views queues handlers server);
my @pages_of_jobs = ('doc/reference/jobs.md');

# Returns the generated signatures of a page.
sub signatures_of
{
	my ($page) = @_;

	return map { split /^(?=\w)/m } slurp_file("$inputs/$page") =~ /^<!--catalog-->\n\n```text\n(.*?)^```$/msg;
}

$node->sql('create extension qlog_jobs');
local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
ok(IPC::Run::run([ $^X, "$inputs/test/docs/reference.pl", "$inputs/doc", $renewed ], '2>', \my $faults), 'the generator runs');
is($faults, '', 'the reference is complete');
foreach my $path ('reference.md', 'reference')
{
	IPC::Run::run([ 'diff', '-ru', "$inputs/doc/$path", "$renewed/$path" ], '>&', \my $difference);
	is($difference, '', qq{doc/$path is up to date ("make reference" renews it)});
}

# The generator notices what a page lacks, and what the catalog lacks.
foreach my $case (
	[ 'push', '## queue_push_row', '## queue_push_rows', qr/object queue_push_rows does not exist.*object queue_push_row is not described/s ],
	[ 'push', '- `ttl`:', '- `ttls`:', qr/queue_push: argument ttls does not exist.*queue_push: argument ttl is not described/s ],
	[ 'consume', '| `attempt` |', '| `try` |', qr/qlog_message: column try does not exist.*column attempt is not described/s ],
	[ 'settings', '| `qlog.buffers` |', '| `qlog.buffer` |', qr/setting qlog.buffer does not exist.*setting qlog.buffers is not described/s ])
{
	my ($page, $right, $wrong, $fault) = @$case;
	my $spoiled = PostgreSQL::Test::Utils::tempdir;

	system_or_bail('cp', '-r', "$renewed/.", $spoiled);
	unlink "$spoiled/reference/$page.md";
	append_to_file("$spoiled/reference/$page.md", slurp_file("$renewed/reference/$page.md") =~ s/\Q$right\E/$wrong/r);
	ok(!IPC::Run::run([ $^X, "$inputs/test/docs/reference.pl", $spoiled, $spoiled ], '2>', \$faults), "the generator fails with $wrong");
	like($faults, $fault, 'and says why');
}

# All pages run in one database, as they do for a reader.
page_database($node, 'shop');
$node->safe_psql('shop', 'create extension qlog_jobs schema qlog');
page_sql_ok($node, 'shop', $_, 'app') foreach grep { slurp_file("$inputs/$_") =~ /^```sql$/m } @pages_of_jobs, @pages;

# The values of the required arguments, by name or else by type. An optional argument gets its printed default.
my %value = (
	queue => q{'q'}, role => q{'app'}, privilege => q{'pop'}, function => q{'md5(text)'}, option => q{'retry_limit'}, value => q{'1'}, side => q{'pop'}, operations => q{'[]'}, jsonb => q{'{}'},
	payloads => q{'[]'}, ledger => 'NULL', message => q{(select m from qlog.queue_export('q') m limit 1)},
	text => q{'other'}, json => q{'1'}, bigint => '1', uuid => 'gen_random_uuid()', timestamptz => 'now()', regrole => q{'app'},
	'json[]' => q{'{1}'}, 'bytea[]' => q{'{1}'}, 'bigint[]' => q{'{}'}, 'uuid[]' => q{'{}'}, 'text[]' => q{'{1}'}, interval => q{'1 ms'});

# Returns a statement that passes all arguments of a signature: the queue by position, and each other one by its name and type.
sub call_of
{
	my ($signature) = @_;
	my ($call, $name, $required, $optional) = $signature =~ s/\s+/ /gr =~ /^(CALL )?(\w+)\((.*?) ?(?:\[(?!\])(?:, )?(.*)\])?\)/;
	my @arguments = ($required =~ s/^'queue'(?:, )?//) ? q{'q'} : ();

	foreach (split /, /, $required)
	{
		my ($argument, $type) = split ' ';
		my $value = $type =~ /\[\]/ ? $value{$type} : $value{$argument} // $value{$type};

		push @arguments, "$argument => ${value}::" . $type =~ s/^qlog_/qlog.qlog_/r;
	}
	foreach (split /, /, $optional // '')
	{
		my ($argument, $type, $default) = /^(?:INOUT )?(\w+) (\S+)(?: = (.*))?$/;

		# No value means all, so such an argument gets the default partition or no ids.
		$default = $type eq 'text' ? q{''} : q{'{}'} if ($default // '') eq 'all';

		# A seek needs one target, and a pause its side.
		$default //= q{'pop'} if $argument eq 'side';
		push @arguments, "$argument => " . ($argument eq 'to_end' ? 'true' : $default // 'NULL') . "::$type";
	}

	# These functions have several signatures.
	my ($target) = $signature =~ /^queue_(?:set|reset|pause|resume)\(.*?(partition|group)/;

	return ($target ? "$name of a $target" : $name, ($call // 'SELECT ') . "qlog.$name(" . join(', ', @arguments) . ')');
}

my %calls = map { call_of($_) } map { signatures_of($_) } @pages;

# The pops also take a list of queues, beside all other arguments.
$calls{"$_ of a list"} = $calls{$_} =~ s/'q'/ARRAY['q'], fair => true/r foreach qw(queue_pop queue_pop_json);
$calls{'queue_next of a list'} = $calls{queue_next} =~ s/'q'/ARRAY['q'], fair => true/r;
$calls{'queue_wait of a list'} = $calls{queue_wait} =~ s/'q'/ARRAY['q']/r;
like($calls{ $_->[0] }, qr/\b$_->[1] => /, "the signature of $_->[0] has $_->[1]")
  foreach [qw(queue_push on_duplicate)], [qw(queue_redrive only_group)], [qw(queue_pop per_partition)], [qw(queue_next per_partition)];

# A function is rolled back, so that each finds the same queue. A procedure needs a transaction of its own.
my $script = q{select qlog.queue_push('q', '1'), qlog.queue_subscribe('q', 'other') from generate_series(1, 20);} . "\n";
foreach my $name (sort keys %calls)
{
	my ($begin, $end) = $calls{$name} =~ /^CALL/ ? ('', '') : ('begin;', 'rollback;');

	$script .= "$begin\n$calls{$name};\n\\echo state of $name: :SQLSTATE\n$end\n";
}
my (undef, $printed, $errors) = $node->psql('shop', $script, on_error_stop => 0);
my %states = $printed =~ /^state of (.*): (\w+)$/mg;

# These calls reach their function, which refuses them: the queue exists, there is no trigger, handler or schedule, there is nothing
# to adopt, no message to hold a pause, and no Citus. The group has unfinished messages. The sample values are no cron expression.
my %refused = (queue_create => '42710', queue_push_row => '39P01', handler_run => '42704', qlog_adopt => '55000',
	'queue_pause of a partition' => '55000', queue_unsubscribe => '55000',
	handler_set => '22004', schedule_set => '22004', schedule_next => '22023', schedule_run => '42704', qlog_citus_two_phase => '55000');

is_deeply(\%states, { map { $_ => $refused{$_} // '00000' } keys %calls }, 'each of the ' . keys(%calls) . ' signatures can be called as printed')
  or diag $errors;

# The sample values name no job or flow, so many routines of qlog_jobs refuse them. But each call must find exactly one routine.
my %calls_of_jobs = map { call_of($_) } map { signatures_of($_) } @pages_of_jobs;
(undef, $printed, $errors) = $node->psql('shop', join('', map { "$_;\n\\echo state: :SQLSTATE\n" } sort values %calls_of_jobs), on_error_stop => 0);
is(scalar(grep { !/^42(?!704)/ } $printed =~ /^state: (\w+)$/mg), scalar keys %calls_of_jobs, 'so can the signatures of qlog_jobs') or diag $errors;
$node->stop;
done_testing();
