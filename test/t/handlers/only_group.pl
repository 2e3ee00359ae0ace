# A queue that handler_set creates for a named group has no other group.

use strict;
use warnings;

use QlogNode;
use Test::More;

my $node = QlogNode->started('main', conf => ['fsync = off']);
$node->sql(q{create function work() returns void language sql as ''});

sub set { return "select handler_set('$_[0]', 'work', workers => 0, consumer_group => '$_[1]')" }
sub groups { return $node->sql("select string_agg(distinct quote_literal(consumer_group), ' ') from qlog_stat_consumer_groups where queue = '$_[0]'") }

# Each case has its statements, and the groups that they leave.
my $n = 0;
foreach my $case (
	[ 'NAMED', q{'billing'} ],
	[ 'DEFAULT', q{''} ],
	[ 'begin; NAMED; rollback; NAMED', q{'billing'} ],
	[ 'begin; NAMED; DEFAULT; commit', q{'' 'billing'} ],
	[ 'select queue_create(QUEUE); NAMED', q{'' 'billing'} ],
	[ 'select queue_create(QUEUE); begin; select queue_drop(QUEUE); NAMED; commit', q{'billing'} ],
	[ 'select queue_create(QUEUE); begin; select queue_drop(QUEUE); NAMED; DEFAULT; commit', q{'' 'billing'} ])
{
	my ($statements, $expected) = @$case;
	my $queue = 'q' . ++$n;

	$node->sql('set client_min_messages = error; ' . $statements =~ s/QUEUE/'$queue'/gr =~ s/NAMED/set($queue, 'billing')/ger =~ s/DEFAULT/set($queue, '')/er);
	$node->sql("select queue_push('$queue', '1')");
	is(groups($queue), $expected, $statements);
}

$node->sql(q{select queue_pop('q1', consumer_group => 'billing', auto_ack => true)});
$node->stop('immediate');
$node->start;
is($node->sql(q{select count(*) from qlog_messages where queue = 'q1'}), 0, 'once that group has done a job, none is left, also after a crash');

done_testing();
