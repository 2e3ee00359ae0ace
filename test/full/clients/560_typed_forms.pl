# Cron expressions, time zones and durations mean the same in both packages, and an edited schedule repeats no tick.
# Needs: python3-psycopg tzdata
# Needs from npm: pg@8

use strict;
use warnings;

use IPC::Run ();
use JSON::PP;
use QlogNode;
use Test::More;
use Time::Local qw(timegm_modern);

my $dir = "$ENV{TEST_INPUTS}/test/clients/forms";
my %command = (
	'Python' => sub { ('python3', "$dir/$_[0].py") },
	'Node.js' => sub { ('node', "$dir/$_[0].js", "$ENV{TEST_INPUTS}/doc/clients/node") });

local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";

# Times lose the zeros at their end.
sub answers
{
	my ($package, @questions) = @_;

	IPC::Run::run([ $command{$package}->('read') ], \join('', map { encode_json($_) . "\n" } @questions), \my $out, \my $err);
	$? == 0 or die $err;
	return map { s/:00(?=,|$)//gr =~ s/ 00:00(?=,|$)//gr } split /\n/, $out;
}

# The first two ticks of 2027, which begins on a Friday.
my $start = timegm_modern(0, 0, 0, 1, 0, 2027);
my %crons = (
	' @Daily ' => '01-02, 01-03', '@weekly' => '01-03, 01-10', '@hourly' => '01-01 01:00, 01-01 02:00',
	'*/20 * * * * *' => '01-01 00:00:20, 01-01 00:00:40', '10/15 * * * *' => '01-01 00:10, 01-01 00:25', '*/60 * * * *' => '01-01 01:00, 01-01 02:00',
	'0 0 12 * * ?' => '01-01 12:00, 01-02 12:00', '0 9 ? * MON' => '01-04 09:00, 01-11 09:00', '0 9 15 * ?' => '01-15 09:00, 02-15 09:00',
	'0 0 9 1 1 * 2150' => '01-01 09:00', '0 22-1 * * *' => '01-01 01:00, 01-01 22:00', '0 0 * * sun-sun' => '01-03, 01-10',
	'0 0 * * 7' => '01-03, 01-10', '0 0 * * SAT-SUN' => '01-02, 01-03', '0 0 1 jul,Dec *' => '07-01, 12-01',
	(map { ("0 0 * * $_" => '01-29, 02-26') } '5L', 'L5', '5#L', 'FRIL'), '0 0 * * FRI#2' => '01-08, 02-12', '0 0 * * 1#5' => '03-29, 05-31',
	'0 0 L * *' => '01-31, 02-28', '0 0 30-L * *' => '01-30, 01-31', '0 0 LW * *' => '01-29, 02-26', '0 0 1W 5,8 *' => '05-03, 08-02', '0 0 31W * *' => '01-29, 03-31',
	'0 0 13 * 0-6' => '01-02, 01-03', '0 0 13 * 5' => '01-08, 01-13', '0 0 13 * +5' => '08-13, 10-13', '0 0 */1 * 1' => '01-04, 01-11',
	'0 0 */30 2,3 *' => '02-01, 03-01', '0 0 29 2 *' => '02-29, 02-29',
	'? 9 ? ? ?' => '01-01 09:00, 01-01 09:01', '0 ?/2 * * *' => '01-01 02:00, 01-01 04:00', '? 0 9 * * *' => '01-01 09:00, 01-01 09:00:01',
	'0 0 9 1 ? * ?' => '01-01 09:00, 02-01 09:00', '/20 * * * *' => '01-01 00:20, 01-01 00:40', '0 0 9 1 7 * 1900-3000' => '07-01 09:00, 07-01 09:00',
	'0 9 1-7 * MON#1' => '01-04 09:00, 02-01 09:00', '0 9 8-14 * TUE#2' => '01-12 09:00, 02-09 09:00', '0 9 25-L * 5L' => '01-29 09:00, 02-26 09:00',
	'0 9 1-31 * MON#1' => '01-04 09:00, 02-01 09:00', '0 9 22-31 * 5L' => '01-29 09:00, 02-26 09:00',
	'0 9 8-15 * TUE#2' => '01-08 09:00, 01-09 09:00', '0 9 2,8-14 * TUE#2' => '01-02 09:00, 01-08 09:00',
	'0 9 1-14 * MON#1,FRI#2' => '01-04 09:00, 01-08 09:00', '0 9 15 * MON#1' => '01-04 09:00, 01-15 09:00', '0 9 1-7 * MON' => '01-01 09:00, 01-02 09:00',
	'0 0 9 1 1 * 2500' => qr/never ticks/, '0 9 1L * *' => qr/day must be/,
	'*/90 * * * *' => qr/step of the minute/, '*/0 * * * *' => qr/step/, '0 24 * * *' => qr/hour must be from 0 to 23/, '0 0 30 2 *' => qr/never ticks/,
	'0 12 * * ? *' => qr/'\?' is no month/, 'H * * * *' => qr/minute/, '@reboot' => qr/five fields/, '0 0 * * 1#6' => qr/no weekday/, '1, * * * *' => qr/no minute/);
my %zones = (
	'utc' => '01-01 09:00, 07-01 09:00', 'europe/berlin' => '01-01 08:00, 07-01 07:00', '-03:30' => '01-01 12:30, 07-01 12:30', 'JST' => '07-01, 01-01',
	map { $_ => qr/unknown or ambiguous/ } qw(BST AST IST PST Europe Mars/Olympus ../UTC));
my %durations = (
	'1 h 30 min' => 5_400_000, '1.5h' => 5_400_000, '.5s' => 500, '1m30' => 90_000, 'PT5M' => 300_000, 'P1DT1S' => 86_401_000, '00:05:00' => 300_000,
	'1 day 00:00:01' => 86_401_000, '1 Week' => 604_800_000, '30 s' => 30_000,
	(map { $_ => qr/ambiguous/ } '1h30', '30 000', '1,5h'), map { $_ => qr/must be/ } '05:00', 'P1M', '-1 s', 'soon', '');
my @cases = (
	(map { [ "cron '$_'", [ $_, 'UTC', $start, 2 ], $crons{$_} ] } sort keys %crons),
	(map { [ "zone '$_'", [ '0 9 1 1,7 *', $_, $start, 2 ], $zones{$_} ] } sort keys %zones),
	(map { [ "duration '$_'", ["$_"], $durations{$_} ] } sort keys %durations));

foreach my $package (sort keys %command)
{
	my @answers = answers($package, map { $_->[1] } @cases);

	like(shift @answers, ref $_->[2] ? qr/^refused: .*$_->[2]/ : qr/^\Q$_->[2]\E$/, "$package: $_->[0]") foreach @cases;
}

# Random texts, some of them wrong, from the days before changes of summer time.
srand($ENV{QLOG_SEED} // time);
sub any_of { return $_[ rand @_ ] }

sub field
{
	my ($limit, @special) = @_;
	my ($x, $y, $step) = map { int rand $limit } 1 .. 3;

	return any_of('*', '*', '*', $x, "$x,$y", "$x-$y", "*/$step", "$x/$step", "$x-$y/$step", map { s/N/$x/r } @special);
}
my @random = map {
	[ join(' ', field(60), field(25), field(32, qw(? L NW)), field(13), field(8, '?', 'NL', 'N#2', '+N')),
		any_of(qw(UTC Europe/Berlin America/New_York Australia/Lord_Howe)), $start + 86_400 * any_of(57, 72, 86, 92, 303, 310), 6 ]
} 1 .. 500;
my ($one, $other) = map { [ map { s/^refused:.*/refused/r } answers($_, @random) ] } sort keys %command;
is_deeply($one, $other, 'both packages agree on random texts');
cmp_ok(scalar(grep { /, / } @$one), '>', 300, 'most of which tick');

# A runner serves its schedules in order, so the job of the last one says that the others are done.
my $node = QlogNode->started('main', conf => ['fsync = off']);
my $runs = 0;
my @hours = map { (gmtime(time - 3600 * $_))[2] } 0 .. 4;
my %edits = (nothing => {}, partition => { partition => 'nightly' }, earlier => { cron => "0 $hours[4] * * *" }, later => { cron => "0 $hours[2] * * *" });

$node->sql('create role app login; create role stranger; grant create on database postgres to app');
$node->sql(q{set role app; select queue_create('last', '{"dedup_window": "9 days"}')});
foreach my $package (sort keys %command)
{
	$node->sql(qq{set role app; select queue_create('$package $_', '{"dedup_window": "9 days"}')}) foreach keys %edits;
	foreach my $edited (0, 1)
	{
		my @schedules = map { +{ name => $_, cron => "0 $hours[3] * * *", queue => "$package $_", $edited ? %{ $edits{$_} } : () } } sort keys %edits;

		$node->sql("select queue_purge('last')");
		local @ENV{qw(PGUSER PGHOST PGPORT)} = ('app', $node->host, $node->port);
		push @schedules, { name => 'run ' . $runs++, cron => '*/10 * * * *', queue => 'last' };
		IPC::Run::run([ 'timeout', $PostgreSQL::Test::Utils::timeout_default, $command{$package}->('schedules'), encode_json(\@schedules) ]) or die 'the runner has failed';
	}
	is($node->sql("select split_part(queue, ' ', 2), pushed from qlog_stat_queues where queue like '$package %' order by 1"),
		"earlier|1\nlater|2\nnothing|1\npartition|1", "$package: an edited schedule pushes only later ticks");
	is($node->sql("select count(message_id), min(state) from qlog_runner_ticks where queue like '$package %'"), '4|waiting',
		"$package: qlog_runner_ticks finds their messages");
}
is($node->sql('set role stranger; select count(*) from qlog_ticks'), 0, 'another role does not see the ticks');
is($node->sqlstate("set role stranger; insert into qlog_ticks values ('app', 'q', 's', now())"), '42501', 'and cannot hold them back');
$node->stop;

done_testing();
