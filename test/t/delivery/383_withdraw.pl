# A job that is replaced while it runs is not retried, and a delete frees the dedup id unless a group has finished the message:
# also after a crash and a failover.

use strict;
use warnings;

use QlogLine;
use QlogWire;
use Test::More;

my $node = QlogLine::primary('x', 'archive_mode = off', "qlog.retention_naptime = '100ms'");
my $standby = QlogLine::standby('y', $node);

sub create { my ($queue, $options) = @_; return $node->sql("select queue_create('$queue', '{" . ($options // '') . "}')") }
sub push_sql { my ($queue, $payload, $id, $more) = @_; return "select queue_push('$queue', '$payload', dedup_id => '$id'" . ($more // '') . ')' }
sub replace_sql { return push_sql(@_, 'k', ", on_duplicate => 'replace'") }
sub lease { my ($queue, $more) = @_; return $node->sql("select lease_id from queue_pop('$queue'" . ($more // '') . ')') }
sub reject { my ($queue, $more) = @_; return $node->sql("select queue_reject(lease_id) from queue_pop('$queue'" . ($more // '') . ')') }

sub rows
{
	my ($queue, $server) = @_;

	return ($server // $node)->sql("select string_agg(concat_ws(':', nullif(consumer_group, ''), payload, state), ' ' order by payload::text, consumer_group)
		from qlog_messages where queue = '$queue'");
}

# Would a push with this dedup id be stored?
sub is_free
{
	my ($queue, $id, $server) = @_;

	return ($server // $node)->sql('begin; ' . push_sql($queue, '"probe"', $id) . " \\gset\n"
		  . "select count(*) > 0 from qlog_messages where queue = '$queue' and state = 'uncommitted'; rollback") eq 't' ? 'free' : 'taken';
}

# ---- A job that is replaced while it runs

# Return the lease of job 1 in a new queue, after 2 has replaced it.
sub replaced_while_running
{
	my ($queue, $options) = @_;

	create($queue, $options // '"dedup_until": "done"');
	$node->sql(push_sql($queue, 1, 'k'));
	my $lease = lease($queue, ", lease => '1 h'");
	$node->sql(replace_sql($queue, 2));
	return $lease;
}

my $lease = replaced_while_running('acked');
is(rows('acked'), '1:leased 2:ready', 'a running job stays with its consumer');
is($node->sql("select queue_ack($lease)") . ' ' . rows('acked'), '1 2:ready', 'which can finish it');

$lease = replaced_while_running('rejected');
is($node->sql("select queue_reject($lease)") . ' ' . rows('rejected'), '1 1:dead 2:ready', 'or reject it');

my %failures = (
	nack => "select queue_nack(LEASE, retry_after => '1 h')",
	release => 'select queue_release(LEASE)',
	expiry => "select queue_renew(LEASE, '1 s')",
	reschedule => "update qlog_messages set visible_at = now() + '1 h' where queue = 'reschedule' and state = 'leased'");
foreach my $how (sort keys %failures)
{
	$lease = replaced_while_running($how);
	$node->sql($failures{$how} =~ s/LEASE/$lease/r);
	$node->poll_sql("select count(*) = 0 from qlog_leases where queue = '$how'");
	is(rows($how), '2:ready', "it does not come back after its $how");
}
foreach my $options ('"dedup_until": "window"', '"ordered": true', '"retry_limit": 0')
{
	my $queue = $options =~ s/\W//gr;

	$node->sql('select queue_nack(' . replaced_while_running($queue, $options) . ')');
	is(rows($queue), '2:ready', "nor with $options");
}

my $worker = QlogWire->to($node);
create('rollback', '"dedup_until": "done"');
$node->sql(push_sql('rollback', 1, 'k'));
$worker->query("begin; select queue_pop('rollback')");
$node->sql(replace_sql('rollback', 2));
$worker->query('rollback');
is(rows('rollback'), '2:ready', 'nor after the rollback of its pop');

create('groups', '"dedup_until": "done"');
$node->sql("select queue_subscribe('groups', 'g'); " . push_sql('groups', 1, 'k'));
$lease = lease('groups');
$node->sql('begin; ' . replace_sql('groups', 0) . "; rollback; select queue_nack($lease, retry_after => '0')");
is(rows('groups'), '1:retrying g:1:ready', 'a replacement that is rolled back leaves it alone');
lease('groups', ", wait => '1 min', lease => '1 h'");
$node->sql(replace_sql('groups', 2));
is(rows('groups'), '1:leased 2:ready g:2:ready', 'groups that do not hold it lose it at once');

# The new job is done, and retention has seen that, before the old one fails.
my $late = replaced_while_running('late', '"dedup_until": "done"');
$node->sql("select queue_pop('late', auto_ack => true)");
is(is_free('late', 'k'), 'free', 'a job that will not be retried does not keep a push out');

# ---- Dead letters

create('edit');
$node->sql(push_sql('edit', '"typo"', 'k'));
reject('edit');
$node->sql("begin; savepoint s; delete from qlog_messages where queue = 'edit'; rollback to s; " . push_sql('edit', 0, 'k') . '; commit');
is(rows('edit'), '"typo":dead', 'a dead letter keeps its dedup id until it is deleted');
$node->sql(q{with d as (delete from qlog_messages where queue = 'edit' returning *) select queue_push(queue, '"right"', partition, dedup_id) from d});
is(rows('edit') . ' ' . is_free('edit', 'k'), '"right":ready taken', 'one statement can delete it and push it again');

# Retention removes the originals: those before the leased message by its start, and the others by a range.
create('dead');
$node->sql(push_sql('dead', 0, $_)) foreach qw(early leased);
$node->sql("select count(queue_push('dead', (select json_agg(md5(n || '.' || i)) from generate_series(1, 4000) i), dedup_id => 'k' || n))
	from generate_series(1, 9) n");
reject('dead');
lease('dead', ", lease => '1 h'");
$node->sql("select queue_reject(min(lease_id)) from queue_pop('dead', 9)");
$node->poll_sql("select count(*) = 1 from queue_peek('dead', '', from_position => 0)");
$node->sql("delete from qlog_messages where queue = 'dead' and dedup_id in ('early', 'k1', 'k4', 'k5')");
$node->sql("select queue_delete('dead', array_agg(message_id)) from qlog_messages where queue = 'dead' and dedup_id = 'k7'");
$node->sql("select queue_purge_dead('dead')");

create('redriven');
$node->sql(push_sql('redriven', 1, $_)) foreach qw(dies waits stays);
$node->sql("select queue_reject(min(lease_id)) from queue_pop('redriven', 9); select queue_redrive('redriven')");
reject('redriven');
$node->sql("delete from qlog_messages where queue = 'redriven' and dedup_id <> 'stays'");

create('shared');
$node->sql("select queue_subscribe('shared', 'g')");
$node->sql(push_sql('shared', 1, $_)) foreach qw(finished waiting);
$node->sql("select queue_reject(min(lease_id)) from queue_pop('shared', 9); select queue_pop('shared', 1, 'g', auto_ack => true)");
$node->sql("delete from qlog_messages where queue = 'shared' and state = 'dead'");

# ---- A message that is deleted after its groups have got differently far

my $ack = q{select queue_pop('two', 1, 'g', auto_ack => true);};
my $fail = q{select queue_reject(lease_id) from queue_pop('two', 1, 'g');};
my $redrive = q{select queue_redrive('two', 'g');};
my $move = q{update qlog_messages set visible_at = now() + '1 h' where queue = 'two';};
my @histories = (
	[ acked => 'taken', $ack ],
	[ untouched => 'free', '' ],
	[ running => 'free', q{select queue_pop('two', 1, 'g');} ],
	[ acked_with_the_delete => 'taken', q{begin; select queue_ack(lease_id) from queue_pop('two', 1, 'g');} ],
	[ dead => 'free', $fail ],
	[ dead_in_both => 'free', $fail . $fail =~ s/'g'/''/gr ],
	[ redriven => 'free', "$fail $redrive" ],
	[ redriven_and_acked => 'taken', "$fail $redrive $ack" ],
	[ acked_and_redriven_in_the_other => 'taken', $ack . "$fail $redrive" =~ s/'g'/''/gr ],
	[ rescheduled => 'free', $move ],
	[ acked_and_rescheduled => 'taken', "$ack $move" ]);

create('two');
$node->sql("select queue_subscribe('two', 'g')");
$node->safe_psql('postgres', push_sql('two', 1, $_->[0]) . "; $_->[2] delete from qlog_messages where queue = 'two';" . ($_->[2] =~ /^begin/ ? 'commit' : ''))
  foreach @histories;
$node->safe_psql('postgres', push_sql('two', 1, 'at once') . "; $ack begin; delete from qlog_messages where queue = 'two'; " . push_sql('two', 2, 'at once') . '; commit');
is(rows('two'), '', 'the id of a finished message is taken for the transaction that deletes it too');

create('first');
$node->safe_psql('postgres', q{select queue_subscribe('first', 'g'); } . push_sql('first', 1, 'k')
	  . q{; begin; select queue_ack(lease_id) from queue_pop('first', 1, 'g'); delete from qlog_messages where queue = 'first'; commit});

create('newcomer');
$node->safe_psql('postgres', q{select queue_subscribe('newcomer', 'early'); } . push_sql('newcomer', 1, 'k')
	  . q{; select queue_subscribe('newcomer', 'late', 'new'); select queue_subscribe('newcomer', 'timed', now()::text); } . push_sql('newcomer', 2, 'later')
	  . q{; select queue_pop('newcomer', 1, 'late', auto_ack => true); delete from qlog_messages where queue = 'newcomer'});

sub check_ids
{
	my ($server, $when) = @_;

	is(join(' ', grep { is_free('dead', $_, $server) eq 'free' } 'early', 'leased', map { "k$_" } 1 .. 9),
		'early k1 k4 k5 k7', "$when: deletes have freed the ids of dead letters, and a purge has not");
	is(join(' ', map { is_free('redriven', $_, $server) } qw(dies waits stays)), 'free free taken', "$when: so it is after a redrive");
	is(join(' ', map { is_free('shared', $_, $server) } qw(finished waiting)) . ' ' . rows('shared', $server),
		'taken taken g:1:ready', "$when: a message that another group has finished or still has keeps its id");
	is_deeply({ map { $_->[0] => is_free('two', $_->[0], $server) } @histories }, { map { $_->[0] => $_->[1] } @histories },
		"$when: a delete frees an id only if no group has finished the message");
	is(is_free('first', 'k', $server), 'taken', "$when: a group's first ack counts too");
	is(rows('two', $server) . join(' ', map { is_free('newcomer', $_, $server) } qw(k later)),
		'free taken', "$when: a group has finished no message from before its beginning");
	return;
}

sub check_late
{
	my ($server, $when) = @_;

	is(rows('late', $server), '1:leased', "$when: a replaced job can still be read");
	is($server->sql("select queue_nack($late)") . ' ' . rows('late', $server), '1 ', "$when: it does not run after the new one");
	is($server->sql('select count(*) from qlog_verify()'), 0, "$when: nothing is damaged");
	return;
}

check_ids($node, 'at once');
QlogLine::replayed($standby, $node);
$standby->promote;
check_ids($standby, 'after a failover');
check_late($standby, 'after a failover');

$node->stop('immediate');
$node->start;
check_ids($node, 'after a crash');
$node->restart;
check_ids($node, 'from a checkpoint');
check_late($node, 'from a checkpoint');

done_testing();
