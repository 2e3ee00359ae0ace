# On a real Citus, a consumer group's pause and limits commit with distributed rows, and work for the queues of workers.

use strict;
use warnings;

use QlogCitus;
use Test::More;

my ($coordinator, @workers) = QlogCitus->grown_database;
my $tenant = $coordinator->tenant_on($workers[0], 10);
my $create = q{select queue_create('events'), queue_subscribe('events', 'billing'), queue_subscribe('events', 'search'),
	queue_unsubscribe('events', '')};
my $change = q{select queue_pause('events', 'pop', consumer_group => 'billing'),
	queue_set('events', 'concurrency_limit', 2, consumer_group => 'search')};
my $settings = q{select consumer_group, group_paused, effective_options->>'concurrency_limit' from qlog_stat_consumer_groups where queue = 'events' order by 1};
my $changed = "billing|t|\nsearch|f|2";

# Pushes five messages, and returns how many of them a pop gives to billing and to search.
sub popped
{
	my ($node) = @_;

	$node->sql(q{select count(queue_push('events', to_json(n))) from generate_series(1, 5) n});
	return join ' ', map { $node->sql("select count(*) from queue_pop('events', 9, '$_')") } qw(billing search);
}

subtest 'on the coordinator' => sub {
	$coordinator->sql($create);
	$coordinator->sql("begin; insert into orders values ($tenant, 1); $change; rollback");
	is($coordinator->sql($settings), "billing|f|\nsearch|f|", 'a rollback undoes the settings');
	$coordinator->sql("begin; insert into orders values ($tenant, 2); $change; commit");
	is($coordinator->sql('select id from orders'), 2, 'the row has committed');
	is($coordinator->sql($settings), $changed, 'and so have the settings');
	is(popped($coordinator), '0 2', 'each reaches its group');

	is($coordinator->sqlstate("do \$\$ begin insert into orders values ($tenant, 3); perform queue_unsubscribe('events', 'billing'); end \$\$"),
		'55000', 'a group with work is not dropped');
	is($coordinator->sql('select id from orders'), 2, 'and the row of that transaction is rolled back');
};

subtest 'on each worker' => sub {
	foreach my $statement ($create, $change)
	{
		is($coordinator->sql("select bool_and(success) from run_command_on_workers(\$\$ select count(*) from ($statement) as calls (a, b) \$\$)"),
			't', 'Citus runs the statement');
	}
	foreach my $worker (@workers[ 0, 1 ])
	{
		is($worker->sql($settings), $changed, 'the worker has the settings');
		is(popped($worker), '0 2', 'each reaches its group');
	}
};

done_testing();
