# An error quotes only the beginning of a bad input.

use strict;
use warnings;

use PostgreSQL::Test::Utils;
use QlogNode;
use QlogWire;
use Test::More;

my $node = QlogNode->started('main');

$node->sql(q{create extension qlog_jobs; select queue_push('q', '1')});
my $job = $node->sql(q{select format('%s, %L', lease_id, message_id) from queue_pop('q', lease => '1 h')});
my $session = QlogWire->to($node);
my %codes = (
	"queue_push('q', BAD)" => '22P02',
	"queue_push_batch('q', array[BAD])" => '22P02',
	"queue_create('r', jsonb_build_object(BAD, 1))" => '22023',
	"queue_create('r', jsonb_build_object('retry_delay', BAD))" => '22007',
	"has_queue_privilege('q', BAD)" => '22023',
	"handler_set('q', BAD)" => '42883',
	"schedule_next('\@daily', time_zone => BAD)" => '22023',
	"job_step($job, 'step', BAD)" => '22P02',
	"job_ack($job, BAD, strict => true)" => 'QL005',
	"job_long_jobs(kind => BAD)" => '22023',
	"flow_open('q', on_failure => BAD)" => '22023');

foreach my $call (sort keys %codes)
{
	my $result = $session->query('select ' . $call =~ s/BAD/repeat('x', 50000)/r);
	my $said = join ' ', grep { defined } @{ $result->{fields} }{qw(M D H W)};

	is($result->{error}, $codes{$call}, "$call is refused");
	cmp_ok(length $said, '<', 1000, 'in a few lines');
}

done_testing();
