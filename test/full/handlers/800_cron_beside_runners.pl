# For the same text, the server and both runners give the same ticks, also across summer time. A downtime misses just those ticks.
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
my %command = ('Python' => [ 'python3', "$dir/read.py" ], 'Node.js' => [ 'node', "$dir/read.js", "$ENV{TEST_INPUTS}/doc/clients/node" ]);
local $ENV{PYTHONPATH} = "$ENV{TEST_INPUTS}/doc/clients/python";
srand($ENV{QLOG_SEED} // 1);

my $node = QlogNode->started('main', conf => [ 'fsync = off', "timezone = 'Asia/Kathmandu'", "intervalstyle = 'sql_standard'" ]);
$node->sql(q{
	create function ticks(question json) returns text language plpgsql as $$ begin
		return (select string_agg(to_char(t at time zone 'UTC', 'MM-DD HH24:MI:SS'), ', ')
			from schedule_next(question->>0, question->>1, (question->>3)::int, to_timestamp((question->>2)::float8)) t);
	exception when invalid_parameter_value then
		return 'refused';
	end $$});

# A question is [ TEXT, ZONE, START, COUNT ].
sub by_server
{
	my @questions = @_;

	return split /\n/, $node->sql("select ticks(q) from json_array_elements('" . encode_json(\@questions) . "') q");
}

sub by_runner
{
	my ($package, @questions) = @_;

	IPC::Run::run($command{$package}, \join('', map { encode_json($_) . "\n" } @questions), \my $out, \my $err) or die "$package has failed";
	return map { s/^refused:.*/refused/r } split /\n/, $out;
}

sub any_of { my @choices = @_; return $choices[ rand @choices ] }

# Some values lie beyond the field's range.
sub field
{
	my ($limit, @special) = @_;
	my ($x, $y, $step) = map { int rand $limit } 1 .. 3;

	return any_of('*', '*', '*', '*', $x, "$x,$y", "$x-$y", "*/$step", "$x/$step", "$x-$y/$step", "$x,*/$step", map { s/N/$x/r } @special);
}

# The days of 2025 on which each zone moves its clocks: by an hour, half an hour or two hours, at midnight, or for Ramadan.
my %changes = (
	'Europe/London' => [ '03-30', '10-26' ], 'America/New_York' => [ '03-09', '11-02' ], 'Australia/Lord_Howe' => [ '04-05', '10-04' ],
	'Antarctica/Troll' => [ '03-30', '10-26' ], 'America/Santiago' => [ '04-06', '09-07' ], 'Africa/Casablanca' => [ '02-23', '04-06' ],
	'utc' => ['12-31'], '-03:30' => ['02-28']);

# Returns a zone, and a moment near one of its changes.
sub near_change
{
	my $zone = any_of(sort keys %changes);
	my ($month, $day) = split /-/, any_of(@{ $changes{$zone} });

	return ($zone, timegm_modern(0, 0, 0, $day, $month - 1, 2025) + 900 * int(rand 140) - 50_400 + any_of(0, 0, 1, 0.5));
}

sub each_day { return join ' ', field(61), field(any_of(4, 25)), '*', '*', '*' }

# Debian 13 has these zones only in tzdata-legacy, without which Python refuses them.
my @legacy_zones = grep { -e "/usr/share/zoneinfo/$_" } qw(EST5EDT PST8PDT);

my @questions = (
	(map { [ join(' ', field(61), field(25), field(33, 'L', 'N,l', 'N-L'), field(14, 'jan-Mar', 'NOV-feb', 'N,oct'), field(9, 'mon-FRI', 'sat-N', '7')),
		near_change(), 6 ] } 1 .. 700),
	(map { [ each_day(), near_change(), 30 ] } 1 .. 500),
	(map { [ '0 9 * * *', $_, 1.74e9, 30 ] } qw(Etc/GMT+02:00 Etc/GMT-02 Etc/GMT+13 Etc/GMT+2 Etc/GMT-14 UTC+3), @legacy_zones),
	(map { [ $_, 'UTC', 1.74e9, 3 ] } 'Mon 09:00', '0 9, 17 * * *', '0 3 * * * /usr/bin/backup', '0 3 * * * # nightly',
		'CRON_TZ=Europe/Berlin 0 9 * * *', '2027-08-01 09:00:00', '0 9 * * mo', '0 9 * * mondays',
		'0 9 * * MONDAY', '0 9 * April,july tues-Friday', '0 9 ? * MON', '0 9 15 * ?', 'daily', 'Weekly'),
	[ '0 9 * * *', " Europe/London\n", 1.74e9, 3 ],
	(map { [ "\@$_", near_change(), 30 ] } qw(hourly daily midnight weekly monthly yearly annually)));
my @answers = by_server(@questions);
cmp_ok(scalar(grep { $_ ne 'refused' } @answers), '>', 700, 'most of the random texts tick');
cmp_ok(scalar(grep { $_ eq 'refused' } @answers), '>', 50, 'and some are refused');

foreach my $package (sort keys %command)
{
	my @expected = by_runner($package, @questions);

	is_deeply({ map { ("@{ $questions[$_] }" => $answers[$_]) } 0 .. $#questions },
		{ map { ("@{ $questions[$_] }" => $expected[$_]) } 0 .. $#questions }, "the server ticks and refuses as $package does");

	# The runners take no interval, but a sixth field.
	my $start = timegm_modern(0, 58, 0, 26, 9, 2025);
	is_deeply([ by_server(map { [ $_, 'Europe/London', $start, 40 ] } '15 seconds', '10 min') ],
		[ by_runner($package, map { [ $_, 'Europe/London', $start, 40 ] } '*/15 * * * * *', '8/10 * * * *') ], "and so does an interval");
}

# Each schedule is put back by up to 400 days, as if the server had been down. Its latest tick is pushed.
my @schedules = ((map { [ each_day(), (near_change())[0] ] } 1 .. 40), [ '7 hours 1 s', 'UTC' ]);
$node->sql("
	create table cases as select n::text as name, q->>0 as schedule, q->>1 as zone, null::timestamptz as first
	from json_array_elements('" . encode_json(\@schedules) . q{') with ordinality as a(q, n)
	where ticks(json_build_array(q->0, q->1, 1e9, 1)) <> 'refused';

	-- A preview has at most 100,000 rows, so a frequent schedule goes back less far.
	update cases set first = (select schedule_next(schedule, zone, 1,
		now() - least(interval '400 days', (max(t) - now()) * 25)) from schedule_next(schedule, zone, 3000) t);
	begin;
	select schedule_set('ticks', name, schedule, time_zone => zone, catch_up => '500 days') from cases;
	alter table qlog_stored_schedules disable trigger guard;
	update qlog_stored_schedules s set next_at = first from cases c where c.name = s.name;
	select schedule_set('ticks', name, paused => false) from cases;
	commit});
$node->poll_sql('select bool_and(last_at is not null) from qlog_schedules');
ok($node->poll_sql(q{
	select count(*) > 25, sum(missed) > 100000, string_agg(c.schedule || ' in ' || zone, ', ') filter (where missed + pushed <> ticks + 1 or not is_tick)
	from qlog_schedules s join cases c using (name),
		lateral (select count(*) pushed from qlog_messages where queue = 'ticks' and headers->>'schedule' = s.name) p,
		lateral (select count(*) ticks, max(t) = last_at is_tick from schedule_next(c.schedule, zone, 100000, first) t where t <= last_at) t},
	't|t|'), 'each tick of a long downtime is pushed or counted');
$node->stop;

done_testing();
