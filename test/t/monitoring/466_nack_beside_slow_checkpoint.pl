# Nacks with many reasons wait only briefly for a checkpoint that does not come, warn of each lost reason, and keep them again afterwards.

use strict;
use warnings;

use QlogNode;
use QlogWire;
use Test::More;

# The buffer of reasons then holds about 100 of the longest.
my $node = QlogNode->started('main', conf => [ 'qlog.state_memory = 4MB', 'fsync = off' ]);
my $session = QlogWire->to($node);
my $nack = q{with taken as materialized (select * from queue_pop('%s', 300))
	select sum(queue_nack(lease_id, array[message_id], '1 day', rpad(payload::text, 1024, '!'))) from taken};
my $errors = q{select string_agg(distinct case when last_error = rpad(payload::text, 1024, '!') then 'kept' else last_error end, ', ')
	from qlog_messages where queue = '%s' and state = 'retrying'};

$node->sql(q{select count(queue_push(q, n::text)) from unnest('{slow,quick}'::text[]) q, generate_series(1, 300) n; select qlog_checkpoint()});
$node->freeze('qlog checkpointer');
$session->query("set statement_timeout = '100 s'");
my $slow = $session->query(sprintf $nack, 'slow');
is($slow->{rows}[0][0], 300, 'all nacks return although no checkpoint does');
$node->thaw;
is($node->sql(sprintf $errors, 'slow'), 'given back, kept', 'those that the buffer could not hold have lost their reasons');
is(scalar(grep { /^could not keep the reason/ } @{ $slow->{notices} }),
	$node->sql(q{select count(*) from qlog_messages where queue = 'slow' and last_error = 'given back'}), 'each with a warning');

$node->sql('select qlog_checkpoint()');
is($session->value(sprintf $nack, 'quick'), 300, 'the same session nacks after the checkpoint');
is($node->sql(sprintf $errors, 'quick'), 'kept', 'and waits for room again');

done_testing();
