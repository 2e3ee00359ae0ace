# A queue whose consumer groups have different settings, and the check that each setting reaches only its group.
# The functions take a QlogWire.

package QlogGroupSettings;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

our @EXPORT = qw(define_groups shown_settings settings_ok fail_often retries_of retries_go_on_ok $SETTINGS);

# What shown_settings returns after define_groups: each group, its pause and its own options.
our $SETTINGS = join "\n", '|f|', 'billing|t|', 'mail|f|{"concurrency_limit": 3}', 'search|f|{"retry_limit": 5}',
  'sms|f|{"rate_limit": 1, "rate_period": "3600 s"}';

# Creates the queue "orders". Its default group has no settings.
sub define_groups
{
	my ($db) = @_;

	return $db->value(q{select queue_create('orders', '{"retry_limit": 1, "retry_delay": "0", "lease": "1 h"}');
		select queue_subscribe('orders', name) from unnest('{billing, mail, search, sms}'::text[]) name;
		select queue_pause('orders', 'pop', 'billing'), queue_set('orders', 'concurrency_limit', '3', 'mail'), queue_set('orders', 'retry_limit', '5', 'search'),
			queue_set('orders', 'rate_limit', '1', 'sms'), queue_set('orders', 'rate_period', '1 h', 'sms')});
}

sub shown_settings
{
	my ($db, $queue) = @_;

	return $db->value("select string_agg(format('%s|%s|%s', consumer_group, group_paused, group_options->consumer_group), E'\\n' order by consumer_group)
		from qlog_stat_consumer_groups g join qlog_queues using (queue) where queue = '" . ($queue // 'orders') . "'");
}

# Fails a message until a group gets it no more, and returns the number of its deliveries.
sub _deliveries
{
	my ($db, $queue, $group) = @_;
	my $count = 0;

	$count++ while $count < 20 && $db->value("select count(queue_nack(lease_id)) from queue_pop('$queue', 1, '$group')");
	return $count;
}

# Checks the views, and then what the groups really get. The queue must be empty, and is left so.
sub settings_ok
{
	my ($db, $when, $queue) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	$queue //= 'orders';
	is(shown_settings($db, $queue), $SETTINGS, "$when: the views show the settings");

	$db->value("select count(queue_push('$queue', to_json(n))) from generate_series(1, 10) n");
	my %got = map { $_ => $db->value("select count(*) from queue_pop('$queue', 10, '$_')") } '', qw(billing mail search sms);
	$got{sms} = 'at most 1' if $got{sms} <= 1;
	$db->value("delete from qlog_messages where queue = '$queue'; select queue_push('$queue', '0')");
	$got{"attempts of '$_'"} = _deliveries($db, $queue, $_) foreach '', qw(mail search);
	$db->value("delete from qlog_messages where queue = '$queue'; select 1");
	return is_deeply(\%got,
		{ '' => 10, billing => 0, mail => 3, search => 10, sms => 'at most 1', "attempts of ''" => 2, "attempts of 'mail'" => 2, "attempts of 'search'" => 6 },
		"$when: each setting reaches only its group");
}

# Creates the queue "slow", in which three messages have failed more often than the queue allows, but not their group.
# One waits for the backoff, one for a time that its consumer chose, and one is due.
sub fail_often
{
	my ($db, $replication) = @_;
	my %last_wait = (backoff => 'null', chosen => q{'1 day'}, due => q{'0'});

	$db->value(qq{select queue_create('slow', '{"retry_limit": 1, "retry_delay": "1 h", "retry_delay_max": "100 h", "replication": "$replication"}'),
		queue_subscribe('slow', 'search'), queue_unsubscribe('slow', ''), queue_set('slow', 'retry_limit', '5', 'search')});
	foreach my $key (sort keys %last_wait)
	{
		$db->value("select queue_push('slow', '0', '$key')");
		$db->value("select queue_nack(lease_id, retry_after => $_) from queue_pop('slow', 1, 'search', '$key')") foreach (q{'0'}) x 3, $last_wait{$key};
	}
	return is(retries_of($db), 'backoff retrying 4 8, chosen retrying 4 24, due retrying 4 0', 'three messages have failed four times');
}

# Each message of "slow", with its state, its attempts and the hours of its wait.
sub retries_of
{
	my ($db) = @_;

	return $db->value(q{select string_agg(concat_ws(' ', partition, state, attempt, greatest(0, round(extract(epoch from visible_at - now()) / 3600))),
		', ' order by partition) from qlog_messages where queue = 'slow'});
}

# Uses up the attempts of those messages.
sub retries_go_on_ok
{
	my ($db, $when) = @_;
	my $fail_all = q{select string_agg(attempt::text, ' ') from unnest('{backoff, chosen, due}'::text[]) key, queue_pop('slow', 1, 'search', key),
		queue_nack(lease_id, retry_after => '0')};
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	is(retries_of($db), 'backoff retrying 4 8, chosen retrying 4 24, due retrying 4 0', "$when: the messages have their attempts and waits");
	$db->value(q{update qlog_messages set visible_at = now() where queue = 'slow'; select 1});
	return is(join(', ', map { $db->value($fail_all) // 'none' } 1 .. 3), '5 5 5, 6 6 6, none', "$when: they get the attempts that their group has left");
}

1;
